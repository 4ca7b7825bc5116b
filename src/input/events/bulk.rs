//! Elasticsearch's `_bulk` format: a line with an action, then a line with its document.

use super::json::members;

const REMEMBERED_BYTES_MAX: usize = 256;

/// The action of one item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Index,
    Create,
    Update,
    Delete,
}

impl Action {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Index => "index",
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }

    fn of(line: &[u8]) -> Option<Self> {
        let mut members = members(line);
        let (Some((name, [b'{', ..])), None) = (members.next(), members.next()) else { return None };
        let name = name.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        let all = [Self::Index, Self::Create, Self::Update, Self::Delete];
        all.into_iter().find(|action| action.name().as_bytes() == name)
    }
}

/// One item of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item {
    pub action: Action,
    pub is_stored: bool,
}

/// Tells documents from actions, line by line.
#[derive(Debug, Default)]
pub struct Bulk {
    pub items: Vec<Item>,
    /// The last item's document has not come yet.
    is_open: bool,
    /// The last short line that was read for an action, and the result. Most senders repeat one line.
    last_line: Vec<u8>,
    last_action: Option<Action>,
}

impl Bulk {
    /// Whether the next line is an event. A line that should be an action and is none is an event, too.
    pub fn is_document(&mut self, line: &[u8], is_json: bool) -> bool {
        if std::mem::take(&mut self.is_open)
            && let Some(item) = self.items.last_mut()
        {
            item.is_stored = item.action != Action::Update;
            return item.is_stored;
        }
        let is_object = is_json && line.trim_ascii_start().starts_with(b"{");
        let action = is_object.then(|| self.action_of(line)).flatten();
        self.is_open = action.is_some_and(|action| action != Action::Delete);
        self.items.push(Item { action: action.unwrap_or(Action::Index), is_stored: action.is_none() });
        action.is_none()
    }

    fn action_of(&mut self, line: &[u8]) -> Option<Action> {
        if line.len() > REMEMBERED_BYTES_MAX {
            return Action::of(line);
        }
        if line != self.last_line {
            line.clone_into(&mut self.last_line);
            self.last_action = Action::of(line);
        }
        self.last_action
    }
}
