//! Estimates the work of building a pattern's character classes, before any is built.
//!
//! To ignore case, `regex-syntax` visits every character of a class: seven bytes, `\p{Any}`, are a million steps.

use regex_syntax::{
    ast::{self, Ast, ClassBracketed, ClassSet, ClassSetItem, ClassUnicode, Flag, GroupKind},
    hir::{Class, Hir, HirKind, translate::Translator},
};

/// All code points.
const ALL: u64 = 0x11_0000;
/// The steps of looking up a Unicode class.
const LOOKUP_STEPS: u64 = 20_000;
/// The most ranges of a Unicode class.
const RANGES_MAX: u64 = 1_000;
/// The steps of turning one range into states of the NFA.
const RANGE_STEPS: u64 = 16;

/// Takes the pattern's steps from `steps_left`. False if there are too few.
pub(super) fn spend(pattern: &Ast, steps_left: &mut u64) -> bool {
    ast::visit(pattern, Estimate { steps_left, ignores_case: false }).is_ok()
}

/// The steps of compiling the classes. Each copy that a repetition makes is compiled again, and equal states are merged, so the
/// limit on the NFA's size does not bound them.
pub(super) fn compile_steps(tree: &Hir) -> u64 {
    match tree.kind() {
        HirKind::Class(Class::Unicode(class)) => RANGE_STEPS * class.ranges().len() as u64,
        HirKind::Repetition(repetition) => {
            let copies = repetition.max.unwrap_or(repetition.min).max(1);
            compile_steps(&repetition.sub).saturating_mul(copies.into())
        }
        other => other.subs().iter().map(compile_steps).fold(0, u64::saturating_add),
    }
}

struct Estimate<'a> {
    steps_left: &'a mut u64,
    /// Once set, this counts for the rest of the pattern.
    ignores_case: bool,
}

/// Upper bounds on a class.
#[derive(Clone, Copy)]
struct Size {
    characters: u64,
    ranges: u64,
}

impl Estimate<'_> {
    fn spend(&mut self, steps: u64) -> Option<()> {
        self.steps_left.checked_sub(steps).map(|left| *self.steps_left = left)
    }

    /// Case is folded before a class is negated.
    fn fold(&mut self, size: Size, is_negated: bool) -> Option<Size> {
        self.spend(if self.ignores_case { size.characters.min(ALL) } else { 0 })?;
        Some(if is_negated { Size { characters: ALL, ..size } } else { size })
    }

    fn unicode(&mut self, class: &ClassUnicode) -> Option<Size> {
        self.spend(LOOKUP_STEPS)?;
        // An unknown name is reported when the pattern is built.
        let built = Translator::new().translate("", &Ast::class_unicode(class.clone()));
        let characters = match built.as_ref().map(|tree| tree.kind()) {
            Ok(HirKind::Class(Class::Unicode(class))) => class.iter().map(|range| range.len() as u64).sum(),
            _ => 0,
        };
        let characters = if class.is_negated() { ALL.saturating_sub(characters) } else { characters };
        self.fold(Size { characters, ranges: RANGES_MAX }, class.is_negated())
    }

    fn bracketed(&mut self, class: &ClassBracketed) -> Option<Size> {
        let size = self.set(&class.kind)?;
        self.fold(size, class.negated)
    }

    fn set(&mut self, set: &ClassSet) -> Option<Size> {
        match set {
            ClassSet::Item(item) => self.item(item),
            ClassSet::BinaryOp(operation) => {
                let (left, right) = (self.set(&operation.lhs)?, self.set(&operation.rhs)?);
                self.fold(Size { characters: ALL, ranges: left.ranges + right.ranges }, false)
            }
        }
    }

    fn item(&mut self, item: &ClassSetItem) -> Option<Size> {
        match item {
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) => Some(Size { characters: 1, ranges: 1 }),
            ClassSetItem::Range(range) => {
                let characters = u64::from(range.end.c).saturating_sub(range.start.c.into()) + 1;
                Some(Size { characters, ranges: 1 })
            }
            ClassSetItem::Ascii(class) => self.fold(Size { characters: 128, ranges: 4 }, class.negated),
            ClassSetItem::Unicode(class) => self.unicode(class),
            ClassSetItem::Perl(_) => Some(Size { characters: ALL, ranges: RANGES_MAX }),
            ClassSetItem::Bracketed(class) => self.bracketed(class),
            // The ranges are put in order again for each member.
            ClassSetItem::Union(union) => {
                union.items.iter().try_fold(Size { characters: 0, ranges: 0 }, |sum, item| {
                    let Size { characters, ranges } = self.item(item)?;
                    self.spend(sum.ranges + ranges)?;
                    Some(Size { characters: sum.characters + characters, ranges: sum.ranges + ranges })
                })
            }
        }
    }
}

impl ast::Visitor for Estimate<'_> {
    type Output = ();
    type Err = ();

    fn finish(self) -> Result<(), ()> {
        Ok(())
    }

    fn visit_pre(&mut self, part: &Ast) -> Result<(), ()> {
        let flags = match part {
            Ast::ClassUnicode(class) => return self.unicode(class).map(drop).ok_or(()),
            Ast::ClassBracketed(class) => return self.bracketed(class).map(drop).ok_or(()),
            Ast::Flags(set) => &set.flags,
            Ast::Group(group) if let GroupKind::NonCapturing(flags) = &group.kind => flags,
            _ => return Ok(()),
        };
        self.ignores_case |= flags.flag_state(Flag::CaseInsensitive) == Some(true);
        Ok(())
    }
}
