//! Grants by the subject of a bearer token, for tokens without roles, such as those of Kubernetes service accounts.

use std::collections::BTreeMap;

use super::Grants;

/// OpenID Connect's bound.
const SUBJECT_BYTES_MAX: usize = 255;

pub(super) fn is_subject(text: &str) -> bool {
    (1..=SUBJECT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// The items of `security.auth.subjects`.
#[derive(Debug, Default)]
pub struct Subjects(BTreeMap<String, String>);

impl Subjects {
    /// Adds `SUBJECT:GRANTS`. A subject may have colons, grants have none.
    pub fn add(&mut self, item: &str) -> Result<(), String> {
        let (subject, grants) = (item.trim().rsplit_once(':').filter(|(subject, _)| is_subject(subject)))
            .ok_or("expected SUBJECT:GRANTS, with a subject of 1 to 255 bytes")?;
        Grants::parse(grants)?;
        match self.0.insert(subject.into(), grants.into()) {
            Some(_) => Err("the subject is listed twice: join its grants with +".into()),
            None => Ok(()),
        }
    }

    /// The grants of exactly this subject, written as a role.
    pub(super) fn role_of(&self, subject: &str) -> Option<&str> {
        self.0.get(subject).map(String::as_str)
    }
}
