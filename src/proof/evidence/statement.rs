//! One statement of a verdict. Its topic decides where it is shown, so that no caller has to read its words.

/// What a statement is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Topic {
    /// What the evidence does not cover.
    Gap,
    /// What is taken on trust in this case.
    Assumption,
    /// What is taken on trust in every verdict.
    StandingAssumption,
    /// The positions that are complete.
    Range,
    /// A trusted key that has signed.
    Signer,
    /// A witness that has cosigned.
    Cosigner,
    /// A policy or request under which records were removed.
    Removal,
    /// Anything else that a reader can use.
    Detail,
    /// What only the record of a check needs, such as the checkpoint's root.
    Background,
}

/// One statement of a verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statement {
    /// What it is about.
    pub topic: Topic,
    /// A phrase, without the words that its topic stands for.
    pub text: String,
}

impl Topic {
    /// A statement on this topic.
    pub fn says(self, text: impl Into<String>) -> Statement {
        Statement { topic: self, text: text.into() }
    }

    /// Whether it says what is not proven.
    #[must_use]
    pub const fn is_unproven(self) -> bool {
        matches!(self, Self::Gap | Self::Assumption | Self::StandingAssumption)
    }
}

impl Statement {
    /// The statement as a line that stands by itself.
    #[must_use]
    pub fn line(&self) -> String {
        let start = match self.topic {
            Topic::Gap => "not covered: ",
            Topic::Assumption | Topic::StandingAssumption => "taken on trust: ",
            Topic::Signer => "signed by ",
            Topic::Cosigner => "cosigned by ",
            Topic::Removal => "removed under ",
            Topic::Range | Topic::Detail | Topic::Background => "",
        };
        format!("{start}{}", self.text)
    }
}
