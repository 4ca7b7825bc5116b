//! A table can decode to the right bytes, and yet be cut in the wrong places or hide other bytes. This checks what the block's hash
//! cannot.

use super::{
    FIRST_MEMBER, Kind, Number, PLAIN, PUSHED, Table, WHOLE, json,
    read::Column,
    unpack::{Ends, Unpacked},
};
use crate::query::Pushed;

impl Table<'_> {
    /// Whether each column is one member of flawless JSON, each shape one object, and each value that of some event.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.unpack_if_sound().is_some()
    }

    /// The columns of a table that [is sound](Table::is_sound).
    pub(super) fn unpack_if_sound(&self) -> Option<Unpacked> {
        let is_member = |column: &Column<'_>| match column.is_in_string {
            true => self.has_prefix::<true>(column),
            false => self.has_prefix::<false>(column),
        };
        let (unpacked, mut is_used) = (self.unpack(Ends::Json)?, Vec::new());
        let uses_all = |number: usize| {
            is_used.clear();
            is_used.resize(unpacked.values(number).len(), false);
            let (is_used, codes) = (&mut is_used[..], unpacked.codes(number));
            // With one value, or a new one in each row, no codes are stored that could leave a value out.
            if is_used.len() == 1 || is_used.len() == codes.len() {
                return true;
            }
            codes.iter().for_each(|code| is_used[usize::from(*code)] = true);
            is_used.iter().fold(true, |all, is_used| all & is_used)
        };
        let is_sound = self.columns[FIRST_MEMBER..].iter().all(|column| column.rows > 0 && is_member(column))
            && (0..self.columns.len()).all(uses_all)
            && self.shapes().all(|shape| *shape == [WHOLE] || self.is_object(shape))
            && self.check_pushes(&unpacked).is_some();
        is_sound.then_some(unpacked)
    }

    fn has_prefix<const IN_STRING: bool>(&self, column: &Column<'_>) -> bool {
        let (prefix, kind) = match column.kind {
            Kind::OpenString => (column.prefix.strip_suffix(b"\"").filter(|_| !IN_STRING), Kind::Value),
            Kind::OpenList | Kind::OpenPairs => (column.prefix.strip_suffix(b"["), Kind::Value),
            Kind::Close => (Some(column.prefix), Kind::Close),
            Kind::Value | Kind::Open => (Some(column.prefix), Kind::Value),
        };
        let parent = self.columns[usize::from(column.parent)].kind;
        prefix.is_some_and(|prefix| {
            json::prefix::<IN_STRING>(prefix, 0, is_first(column), parent) == Some((kind, prefix.len()))
        })
    }

    fn is_object(&self, shape: &[Number]) -> bool {
        let root = shape.first().map(|first| self.columns[usize::from(*first)].parent);
        if !matches!(root, Some(PLAIN | PUSHED)) {
            return false;
        }
        let (mut parent, mut has_member) = (root, false);
        for &number in shape {
            let column = &self.columns[usize::from(number)];
            if number == WHOLE || Some(column.parent) != parent || is_first(column) == has_member {
                return false;
            }
            has_member = !column.kind.opens();
            parent = match column.kind {
                Kind::Value => parent,
                Kind::Open | Kind::OpenString | Kind::OpenList | Kind::OpenPairs => Some(number),
                Kind::Close if parent == root => None,
                Kind::Close => Some(self.columns[usize::from(column.parent)].parent),
            };
        }
        parent.is_none()
    }

    /// Checks that exactly the pushes have the columns of a push. Other tables need not be decoded for that.
    fn check_pushes(&self, unpacked: &Unpacked) -> Option<()> {
        if !self.columns.iter().any(|column| column.is_pushed || column.prefix == br#","labels":"#) {
            return Some(());
        }
        let block = self.join(unpacked)?;
        for (event, shape) in self.events(&block)?.into_iter().zip(&self.shape_of) {
            let first = *self.shape((*shape).into()).first()?;
            let is_pushed = self.columns[usize::from(first)].is_pushed;
            (first == WHOLE || is_pushed == Pushed::of(event).is_some()).then_some(())?;
        }
        Some(())
    }
}

fn is_first(column: &Column<'_>) -> bool {
    column.prefix.trim_ascii_start().starts_with(b"{")
}
