# Makes the certificates and lists of revocation.rs with OpenSSL 3, in the current directory.

# certificate NAME COMMON_NAME SERIAL IS_CA [ISSUER]
certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -out "$1.pem" -subj "/CN=$2" \
        -set_serial "$3" -addext "basicConstraints=critical,CA:$4" ${5:+-CA "$5.pem" -CAkey "$5.key"}
}

# list NAME ISSUER YEAR [REVOKED]
list() {
    : >index
    printf '%s\n' '[ca]' default_ca=own '[own]' database=index crlnumber=number default_md=sha256 default_crl_days=30 \
        crl_extensions=extensions '[extensions]' authorityKeyIdentifier=keyid:always >ca.cnf
    ca="openssl ca -config ca.cnf -cert $2.pem -keyfile $2.key"
    [ -z "$4" ] || $ca -revoke "$4.pem"
    $ca -gencrl -crl_lastupdate "${3}0101000000Z" -out "$1.pem"
}

# The CA `new` has the name of `old`, and their clients `a` and `c` have the same serial number.
certificate old root 1 TRUE
certificate new root 1 TRUE
certificate sub sub 9 TRUE old
certificate a a 2 FALSE old
certificate b b 3 FALSE old
certificate c c 2 FALSE new
certificate d d 2 FALSE sub
cat sub.pem >>d.pem

echo 01 >number
list old-empty old 2020
list old-a old 2021 a
list old-b old 2021 b
list old-released old 2022
list old-sub old 2023 sub
list old-postdated old 2099
list new-empty new 2020
list new-c new 2021 c
list sub-empty sub 2020
list sub-d sub 2021 d
openssl crl -in old-released.pem -badsig -out old-forged.pem
