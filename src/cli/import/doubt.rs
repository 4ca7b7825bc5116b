//! An input whose events the import would cut or join. A ledger cannot repair that later, and a guess could differ from tomorrow's
//! for the same log. So the user decides, by a flag.

use proof::terminal::shell_word;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Doubt {
    /// What the input seems to be.
    pub(super) what: String,
    /// What the flags achieve, such as "To store each by itself". Without flags, the whole remedy.
    pub(super) aim: String,
    /// The arguments that read the input rightly.
    pub(super) flags: Vec<String>,
    /// Whether programs write this format to files, and not to their output.
    pub(super) is_of_file: bool,
}

impl Doubt {
    pub(super) fn new(what: impl Into<String>, aim: impl Into<String>, flags: &[&str]) -> Self {
        let flags = flags.iter().map(|word| (*word).to_owned()).collect();
        Self { what: what.into(), aim: aim.into(), flags, is_of_file: false }
    }

    /// Puts the cause in the place of flags that have failed their trial.
    pub(super) fn fails(&mut self, cause: &str) {
        let flag = std::mem::take(&mut self.flags).into_iter().next().unwrap_or_default();
        self.aim = format!("{flag} does not help, because {cause}. Repair or exclude the file");
    }

    /// The doubt and the two ways out.
    pub(super) fn advice(&self) -> String {
        let Self { what, aim, flags, .. } = self;
        let flags = Vec::from_iter(flags.iter().map(|word| shell_word(word))).join(" ");
        let flags = if flags.is_empty() { flags } else { format!(", use {flags}") };
        format!("{what}. {aim}{flags} (or --keep-whole to store the input as it is)")
    }
}
