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

    /// Also whether the action creates a document by its id, which Elasticsearch does only once.
    fn of(line: &[u8]) -> Option<(Self, bool)> {
        let mut outer = members(line);
        let (Some((name, about @ [b'{', ..])), None) = (outer.next(), outer.next()) else { return None };
        let name = name.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        let all = [Self::Index, Self::Create, Self::Update, Self::Delete];
        let action = all.into_iter().find(|action| action.name().as_bytes() == name)?;
        let is_id = |(name, value): (&[u8], &[u8])| {
            name == b"\"_id\"" && matches!(value, [b'"', _, _, ..] | [b'0'..=b'9', ..])
        };
        Some((action, action == Self::Create && members(about).any(is_id)))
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
    last_action: Option<(Action, bool)>,
    actions: blake3::Hasher,
    /// The items that create a document by its id.
    created_by_id: usize,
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
        let (action, is_created_by_id) = is_object.then(|| self.action_of(line)).flatten().unzip();
        self.created_by_id += usize::from(is_created_by_id == Some(true));
        // A document without an action counts as an empty line.
        self.actions.update(if action.is_some() { line } else { b"" }).update(b"\n");
        self.is_open = action.is_some_and(|action| action != Action::Delete);
        self.items.push(Item { action: action.unwrap_or(Action::Index), is_stored: action.is_none() });
        action.is_none()
    }

    /// The hash of the action lines, which tell equal documents apart.
    #[must_use]
    pub fn actions_hash(&self) -> blake3::Hash {
        self.actions.finalize()
    }

    /// Whether every item is `create` with an `_id`.
    #[must_use]
    pub const fn creates_all_by_id(&self) -> bool {
        self.created_by_id == self.items.len()
    }

    fn action_of(&mut self, line: &[u8]) -> Option<(Action, bool)> {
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
