//! The verdict on the receipt of a write.

use proof::{
    ProofError,
    evidence::{Extent, Rejection, Topic, cosigned},
    receipt::{HEADER, Receipt, Verified},
    signed_by::UnknownSigners,
    stream::check::Signers,
};
use serde_json::{Value as Json, json};
use types::{Op, plural::counted, time::Iso};

use crate::{Report, Request, read};

pub(crate) fn verify(request: &Request<'_>) -> Result<Report, Rejection> {
    let Request { path, trust, expected, checkpoints } = *request;
    let name = path.display();
    let bytes = read(path)?;
    let text = String::from_utf8_lossy(&bytes);
    // The JSON routes return the receipt in a field.
    let response: Json = serde_json::from_str(&text).unwrap_or_default();
    let text = response["receipt"].as_str().unwrap_or(&text);
    let Some(rest) = text.strip_prefix(HEADER) else {
        return Err(Rejection::Usage(format!(
            "{name} is neither a directory nor a receipt. If it is a zip or tar file of evidence, unpack it and pass \
             the directory"
        )));
    };
    if trust.keys.is_empty() || expected.is_given() || !checkpoints.is_empty() {
        return Err(Rejection::Usage(format!(
            "{name} is a receipt: it needs --key or --keys, and cannot be used with --checkpoint, a stream or a range"
        )));
    }
    if rest.starts_with("\r\n") {
        return Err(Rejection::Undecided(format!(
            "cannot tell: the lines of {name} end in CRLF: get an exact copy, or convert it back with dos2unix"
        )));
    }
    let wrong = |error: ProofError| Rejection::Wrong(format!("{name}: {error}"));
    let receipt: Receipt = text.parse().map_err(wrong)?;
    let (Verified { leaf, checkpoint }, signers) =
        Signers::of_receipt(&receipt, &trust.keys).map_err(wrong)?;
    let cosigned = cosigned(&receipt.checkpoint, trust.quorum.as_ref())?;
    if let Some(unknown) = signers.unknown {
        return Err(Rejection::Undecided(format!(
            "cannot tell who made {name}: the receipt is signed only by {unknown}. {}",
            UnknownSigners::ADVICE
        )));
    }
    cosigned.require(trust.quorum.as_ref())?;
    trust.check_current(&signers.trusted)?;
    let (cosigners, witnessed) = (cosigned.names, cosigned.at_ms.map(|ms| Iso(ms).to_string()));
    let (op, time) = (leaf.op.name(), Iso(leaf.timestamp_ms).to_string());
    let value_hash = (leaf.op == Op::Put).then_some(leaf.value_commit);
    let headline = format!("verified the receipt of record {}, a {op} at {time}", leaf.seq);
    let mut lines = vec![
        format!(
            "checkpoint: {} of {}, root {}",
            counted(checkpoint.size(), "record"),
            checkpoint.origin(),
            checkpoint.root()
        ),
        format!("SHA-256 of the key: {}", leaf.key_commit),
    ];
    lines.extend(value_hash.map(|hash| format!("SHA-256 of the value: {hash}")));
    let mut statements = Vec::from_iter(lines.into_iter().map(|line| Topic::Detail.says(line)));
    statements.extend(cosigners.iter().map(|name| Topic::Cosigner.says(name)));
    statements.extend(witnessed.iter().map(|time| Topic::Detail.says(format!("witnessed at {time}"))));
    statements.push(
        Topic::Gap.says("that this is the record you expect: compare the SHA-256 hashes below with your own"),
    );
    statements.push(Topic::Gap.says("any other record"));
    let document = json!({
        "verified": true,
        "seq": leaf.seq.0,
        "op": op,
        "time": time,
        "key_sha256": leaf.key_commit,
        "value_sha256": value_hash,
        "origin": checkpoint.origin(),
        "size": checkpoint.size(),
        "root": checkpoint.root(),
        "cosigners": cosigners,
        "witnessed": witnessed,
    });
    Ok(Report { headline, statements, in_brief: None, extent: Extent::default(), document })
}
