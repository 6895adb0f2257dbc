"""Each kind of break is found, and no compatible change is reported. Every row is a module of a small crate."""

import tempfile
import unittest
from pathlib import Path

from check import from_text, to_text
from rustdoc import document
from surface import Surface

# The code before, the code after, and a part of the report.
BREAKS = [
    ("pub fn f() {}", "", "f: removed"),
    ("pub fn f() {}", "pub(crate) fn f() {}", "f: removed"),
    ("#[doc(hidden)] pub fn f() {}", "", "f: removed"),
    ("pub fn f() {}", "#[doc(hidden)] pub fn f(_: u8) {}", "but `fn(u8)`"),
    ("pub mod a { pub enum E { A } }", "#[doc(hidden)] pub mod a { pub enum E { A, B } }", "but `exactly A | B`"),
    ("pub enum E { A }", "pub enum E { A, #[doc(hidden)] B }", "but `exactly A | B`"),
    ("pub trait T {}", "pub trait T { #[doc(hidden)] fn f(&self); }", "now requires f"),
    ("pub fn f(_: u8) {}", "pub fn f(_: u8, _: u8) {}", "but `fn(u8, u8)`"),
    ("pub fn f() -> Option<u8> { None }", "pub fn f() -> Option<u16> { None }", "`fn() -> Option<u8>`"),
    ("pub fn f() {}", "pub async fn f() {}", "`fn()`"),
    ("pub const fn f() {}", "pub fn f() {}", "`const`"),
    ("pub fn f<T>(_: T) {}", "pub fn f<T: Send>(_: T) {}", "`fn<T>(T)`"),
    ("pub fn f(_: std::io::Error) {}", "pub fn f(_: std::fmt::Error) {}", "io.Error"),
    ("pub const C: u8 = 1;", "pub const C: u16 = 1;", "`constant u8`"),
    ("pub type A = u8;", "pub type A = u16;", "`type = u8`"),
    ("mod a { pub struct S; } pub use a::*;", "mod a { pub struct S; }", "S: removed"),
    ("pub struct S; pub use S as Old;", "pub struct S;", "Old: removed"),
    ("pub use std::time::Duration;", "", "Duration: removed"),
    ("pub struct S; impl S { pub fn f(&self) {} }", "pub struct S;", "S::f: removed"),
    ("pub struct S; impl S { pub fn f(&self) {} }", "pub struct S; impl S { pub fn f(&mut self) {} }", "`method(&Self)`"),
    ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, pub b: u8 }", "but `exactly {a, b}`"),
    ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, b: u8 }", "`exactly {a}`"),
    ("pub struct S { pub a: u8 }", "#[non_exhaustive] pub struct S { pub a: u8 }", "`exactly {a}`"),
    ("pub struct S { pub a: u8, b: u8 }", "pub struct S { pub a: u16, b: u8 }", "`field u8`"),
    ("pub struct S { pub a: u8, b: u8 }", "pub struct S { a: u8, b: u8 }", "S::a: removed"),
    ("pub struct S(pub u8);", "pub struct S(pub u8, u8);", "`exactly (1)`"),
    ("pub struct S;", "pub struct S {}", "`exactly unit`"),
    ("pub enum E { A }", "pub enum E { A, B }", "but `exactly A | B`"),
    ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "`exactly A`"),
    ("#[non_exhaustive] pub enum E { A, B }", "#[non_exhaustive] pub enum E { A }", "E::B: removed"),
    ("#[non_exhaustive] pub enum E { A { a: u8 } }", "#[non_exhaustive] pub enum E { A { a: u8, b: u8 } }", "`exactly {a}`"),
    ("pub enum E { A = 1 }", "pub enum E { A = 2 }", "`discriminant 1`"),
    ("pub trait T {}", "pub trait T { fn f(&self); }", "now requires f"),
    ("pub trait T {}", "pub trait T { type A; }", "now requires A"),
    ("pub trait T { fn f(&self) {} }", "pub trait T { fn f(&self); }", "now requires f"),
    ("pub trait T {}", "pub trait T: Send {}", "`trait`"),
    ("pub trait T {}", "pub trait T { fn f<A>(&self) {} }", "`dyn`"),
    ("pub trait T {} impl T for u8 {}", "pub trait T {}", "`impl for u8`"),
    ("#[derive(Clone, Copy)] pub struct S;", "#[derive(Clone)] pub struct S;", "`impl Copy`"),
    ("pub struct S(u8);", "pub struct S(std::rc::Rc<u8>);", "`impl Send`"),
    ("pub struct S; impl From<S> for u8 { fn from(_: S) -> u8 { 0 } }", "pub struct S;", "for u8`"),
    (
        "pub struct S; impl Iterator for S { type Item = u8; fn next(&mut self) -> Option<u8> { None } }",
        "pub struct S; impl Iterator for S { type Item = i8; fn next(&mut self) -> Option<i8> { None } }",
        "Item = u8",
    ),
]

COMPATIBLE = [
    ("", "pub fn f() {} pub struct S; pub trait T { fn f(); }"),
    ("pub fn f(a: u8) {}", "pub const fn f(b: u8) {}"),
    ("pub fn f<T: Send + Sync>(_: T) {}", "pub fn f<T>(_: T) where T: Sync + Send {}"),
    ("pub struct S { pub a: u8, b: u8 }", "#[derive(Debug)] pub struct S { pub a: u8, pub c: u8, b: u8 }"),
    ("#[non_exhaustive] pub struct S { pub a: u8 }", "#[non_exhaustive] pub struct S { pub a: u8, pub b: u8 }"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
    ("pub trait T { fn f(&self); }", "pub trait T { fn f(&self) {} fn g(&self) {} }"),
    ("pub struct S; pub fn f(_: S) {}", "mod a { pub struct S; } pub use a::S; pub fn f(_: S) {}"),
    ("pub struct Old; pub fn f(_: Old) {}", "pub struct New; pub use New as Old; pub fn f(_: New) {}"),
    ("pub fn f() {}", "#[doc(hidden)] pub fn f() {}"),
    ("pub struct S; pub fn f(_: S) {}", "#[doc(hidden)] pub mod a { pub struct S; } pub use a::S; pub fn f(_: S) {}"),
]

# The code before, the code after, and whether it has a new type that is refused.
NEW_TYPES = [
    ("", "pub struct S { pub a: u8 }", True),
    ("", "pub enum E { A }", True),
    ("", "#[doc(hidden)] pub mod a { pub struct S; } pub use a::S;", True),
    ("", "#[non_exhaustive] pub enum E { A }", False),
    ("", "pub struct S { pub a: u8, b: u8 }", False),
    ("", "#[doc(hidden)] pub struct S;", False),
    ("", "#[doc(hidden)] pub mod a { pub mod b { pub struct S; } }", False),
    ("", "mod a { pub struct S; } #[doc(hidden)] pub use a::S;", False),
    ("", "mod a { pub struct S; } #[doc(hidden)] pub use a::*;", False),
    ("pub struct Old;", "pub struct New; pub use New as Old;", False),
]


def surface_of(modules: list[str]) -> Surface:
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "lib.rs")
        source.write_text("".join(f"pub mod m{at} {{ {code} }}\n" for at, code in enumerate(modules)))
        return Surface([document(source, "sample")])


def breaks(before: list[str], after: list[str]) -> list[str]:
    return surface_of(after).breaks(from_text(to_text(surface_of(before).facts)))


class Comparison(unittest.TestCase):
    def test_each_break_is_found(self) -> None:
        found = breaks([row[0] for row in BREAKS], [row[1] for row in BREAKS])
        for at, (before, after, expected) in enumerate(BREAKS):
            with self.subTest(before=before, after=after):
                self.assertIn(expected, "\n".join(line for line in found if line.startswith(f"sample::m{at}::")))

    def test_compatible_changes_pass(self) -> None:
        self.assertEqual(breaks([row[0] for row in COMPATIBLE], [row[1] for row in COMPATIBLE]), [])

    def test_a_new_type_must_be_hidden_or_able_to_grow(self) -> None:
        released = set(surface_of([row[0] for row in NEW_TYPES]).facts)
        found = surface_of([row[1] for row in NEW_TYPES]).new_exhaustive_types(released)
        for at, (_, after, is_refused) in enumerate(NEW_TYPES):
            with self.subTest(after=after):
                self.assertEqual(any(path.startswith(f"sample::m{at}::") for path in found), is_refused)


if __name__ == "__main__":
    unittest.main()
