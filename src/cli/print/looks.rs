//! Whether answers go to a person at a terminal, and whether in colours.
//!
//! What goes through a pipe looks as it always has, because scripts read it.

use std::{
    env,
    io::{self, IsTerminal},
};

/// How output is styled. [`Default`] is for a pipe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Looks {
    /// Tables are laid out for people, and times are dates.
    pub(crate) is_terminal: bool,
    has_colours: bool,
}

/// What a colour says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Paint {
    Good,
    Doubtful,
    Bad,
    Heading,
}

impl Looks {
    /// The style for this process's standard output.
    pub(crate) fn of_stdout() -> Self {
        Self::decide(io::stdout().is_terminal(), |name| env::var(name).ok())
    }

    /// `NO_COLOR` is that of no-color.org, `CLICOLOR_FORCE` that of bixense.com/clicolors: it also makes a terminal of a
    /// pipe.
    fn decide(is_terminal: bool, variable: impl Fn(&str) -> Option<String>) -> Self {
        let is_terminal = is_terminal || variable("CLICOLOR_FORCE").is_some_and(|value| value != "0");
        let is_refused = variable("NO_COLOR").is_some_and(|value| !value.is_empty())
            || variable("TERM").is_some_and(|terminal| terminal == "dumb");
        Self { is_terminal, has_colours: is_terminal && !is_refused }
    }

    /// The text in a colour, where there are any.
    pub(crate) fn paint(self, paint: Paint, text: &str) -> String {
        if !self.has_colours {
            return text.to_owned();
        }
        let code = match paint {
            Paint::Good => 32,
            Paint::Doubtful => 33,
            Paint::Bad => 31,
            Paint::Heading => 1,
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_are_for_terminals_and_can_be_refused() {
        let painted = |is_terminal, variables: &[(&str, &str)]| {
            let value = |name: &str| {
                variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            };
            Looks::decide(is_terminal, value).paint(Paint::Bad, "no")
        };
        let (plain, red) = ("no", "\x1b[31mno\x1b[0m");
        assert_eq!(painted(true, &[]), red);
        assert_eq!(painted(true, &[("NO_COLOR", "")]), red);
        assert_eq!(painted(true, &[("NO_COLOR", "1")]), plain);
        assert_eq!(painted(true, &[("TERM", "dumb")]), plain);
        assert_eq!(painted(false, &[]), plain);
        assert_eq!(painted(false, &[("CLICOLOR_FORCE", "1")]), red);
        assert_eq!(painted(false, &[("CLICOLOR_FORCE", "1"), ("NO_COLOR", "1")]), plain);
    }
}
