//! Grants by a name in a bearer token: its subject, as for Kubernetes service accounts, or one of its groups.

use std::collections::BTreeMap;

use super::Grants;

/// OpenID Connect's bound.
const SUBJECT_BYTES_MAX: usize = 255;

pub(super) fn is_subject(text: &str) -> bool {
    (1..=SUBJECT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// The items of `security.auth.subjects` or `security.oidc.groups`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subjects(BTreeMap<String, String>);

impl Subjects {
    /// Adds `SUBJECT:GRANTS`. A subject may have colons, grants have none.
    pub fn add(&mut self, item: &str) -> Result<(), String> {
        self.add_named("subject", item)
    }

    /// As [`Subjects::add`]; errors call the name a `noun`.
    pub(crate) fn add_named(&mut self, noun: &str, item: &str) -> Result<(), String> {
        let (subject, grants) = (item.trim().rsplit_once(':').filter(|(subject, _)| is_subject(subject)))
            .ok_or_else(|| {
                format!("expected {}:GRANTS, with a {noun} of 1 to 255 bytes", noun.to_uppercase())
            })?;
        Grants::parse(grants)?;
        match self.0.insert(subject.into(), grants.into()) {
            Some(_) => Err(format!("the {noun} is listed twice: join its grants with +")),
            None => Ok(()),
        }
    }

    /// The grants of exactly this subject, written as a role.
    pub(super) fn role_of(&self, subject: &str) -> Option<&str> {
        self.0.get(subject).map(String::as_str)
    }
}
