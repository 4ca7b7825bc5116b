//! How the settings of TLS and of the cluster's secrets have to fit together. Their files are read by `tls`.

use types::error::Result;

use super::{
    check::said,
    layers::{Settings, invalid},
    value::parse_host,
};

/// Notes settings that protect less than they seem to.
pub(super) fn note(settings: &mut Settings) {
    let (tls, auth) = (&settings.config.security.tls, &settings.config.security.auth);
    let is_off = "has no effect while security.tls.enabled is false";
    for (holds, name, what) in [
        (!tls.enabled && !tls.cert_path.is_empty(), "security.tls.cert_path", is_off),
        (!tls.enabled && tls.require_client_cert, "security.tls.require_client_cert", is_off),
        (
            tls.enabled && tls.require_client_cert && tls.plain == "allow",
            "security.tls.plain",
            "lets clients connect in clear text without a certificate, despite security.tls.require_client_cert",
        ),
        (
            !auth.enabled && !auth.certificates.is_empty(),
            "security.auth.certificates",
            "has no effect while security.auth.enabled is false",
        ),
    ] {
        if holds {
            let note = format!("{} {what}", said(settings, name));
            settings.notes.push(note);
        }
    }
}

/// Refuses a setting that lacks another one.
pub(super) fn check(settings: &Settings) -> Result<()> {
    let config = &settings.config;
    let (tls, auth, cluster) = (&config.security.tls, &config.security.auth, &config.cluster);
    let lacks_ca = tls.enabled && tls.ca_cert_path.is_empty();
    let ca = "security.tls.ca_cert_path, the CAs that client certificates are checked against";
    for (is_broken, name, needs) in [
        (
            tls.enabled && (tls.cert_path.is_empty() || tls.key_path.is_empty()),
            "security.tls.enabled",
            "security.tls.cert_path and security.tls.key_path: create both with `scribe certs init DIR`",
        ),
        (lacks_ca && tls.require_client_cert, "security.tls.require_client_cert", ca),
        (lacks_ca && !tls.crl_path.is_empty(), "security.tls.crl_path", ca),
        (
            auth.enabled && !auth.certificates.is_empty() && (lacks_ca || !tls.enabled),
            "security.auth.certificates",
            "security.tls.enabled and security.tls.ca_cert_path",
        ),
        (
            parse_host(&config.network.monitor_addr).is_some_and(|(_, port)| port.is_none()),
            "network.monitor_addr",
            "a port: expected HOST:PORT, as in 0.0.0.0:8002",
        ),
        (
            cluster.secret.is_empty() && cluster.requires_tls(),
            "cluster.encryption",
            "cluster.secret: generate one with `scribe certs secret`",
        ),
    ] {
        if is_broken {
            return Err(invalid(format!("{} needs {needs}", said(settings, name))));
        }
    }
    if cluster.secret.is_empty() && !cluster.old_secrets.expose().is_empty() {
        let origin = settings.origin("cluster.old_secrets");
        return Err(invalid(format!("cluster.old_secrets ({origin}) needs cluster.secret to be set too")));
    }
    Ok(())
}

impl super::ClusterConfig {
    /// Whether a node refuses to start without the secret that TLS between members needs.
    #[must_use]
    pub fn requires_tls(&self) -> bool {
        self.encryption == "required"
    }
}
