//! Checkouts of a small workspace share a build folder, and the real Cargo builds them.

use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use tempfile::TempDir;

use super::*;
use crate::process::output;

const MAIN: &str = "node/src/main.rs";

/// A workspace whose program prints a word.
struct Checkout {
    root: PathBuf,
    build_dir: PathBuf,
    is_fresh_clone: bool,
}

/// What a built program prints, and whether Cargo has compiled it.
type Outcome = (String, bool);

fn compiled(word: &str) -> Outcome {
    (word.to_owned(), true)
}

fn fresh(word: &str) -> Outcome {
    (word.to_owned(), false)
}

impl Checkout {
    fn new(machine: &TempDir, name: &str, word: &str) -> Self {
        let (root, build_dir) = (machine.path().join(name), machine.path().join("build"));
        fs::create_dir_all(root.join("node/src")).unwrap();
        fs::create_dir_all(root.join(".cargo")).unwrap();
        for file in [".cargo/config.toml", ".cargo/rustc"] {
            fs::copy(crate::build::root().join(file), root.join(file)).unwrap();
        }
        let workspace = "[workspace]\nmembers = ['node']\nresolver = '3'\n";
        fs::write(root.join("Cargo.toml"), workspace).unwrap();
        let package = "[package]\nname = 'word'\nedition = '2024'\n";
        fs::write(root.join("node/Cargo.toml"), package).unwrap();
        // Like the one of `proto`, it depends on a whole folder.
        let script = r#"fn main() { println!("cargo::rerun-if-changed=src") }"#;
        fs::write(root.join("node/build.rs"), script).unwrap();
        let checkout = Self { root, build_dir, is_fresh_clone: false };
        checkout.edit(word);
        checkout
    }

    fn edit(&self, word: &str) {
        fs::write(self.root.join(MAIN), format!("fn main() {{ print!({word:?}) }}")).unwrap();
    }

    fn sources(&self) -> Sources {
        Sources::claim(&self.build_dir, &self.root, self.is_fresh_clone).unwrap()
    }

    /// Builds with the repository's own settings for Cargo, or with a wrapper that all checkouts share, as xtask does.
    fn cargo(&self, wrapper: Option<&str>) -> Outcome {
        let mut cargo = Command::new("cargo");
        cargo.args(["build", "--quiet", "--message-format=json"]).current_dir(&self.root);
        cargo.env("CARGO_BUILD_BUILD_DIR", &self.build_dir).env_remove("CARGO_TARGET_DIR");
        match wrapper {
            Some(wrapper) => cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper),
            None => cargo.env_remove("RUSTC_WORKSPACE_WRAPPER"),
        };
        let is_compiled = output(&mut cargo).unwrap().contains(r#""fresh":false"#);
        (output(&mut Command::new(self.root.join("target/debug/word"))).unwrap(), is_compiled)
    }

    fn untracked(&self) -> Outcome {
        self.cargo(Some("env"))
    }

    fn xtask(&self) -> Outcome {
        self.sources().track(|| Ok(self.untracked())).unwrap()
    }
}

fn two_checkouts(machine: &TempDir) -> (Checkout, Checkout) {
    (Checkout::new(machine, "a", "a"), Checkout::new(machine, "b", "b"))
}

/// The fault that all this is for. If Cargo stops having it, the table can go.
#[test]
fn cargo_by_itself_runs_the_program_of_the_other_checkout() {
    let machine = tempfile::tempdir().unwrap();
    let (a, b) = two_checkouts(&machine);
    assert_eq!([b.untracked(), a.untracked()], [compiled("b"), fresh("b")]);
}

#[test]
fn each_checkout_runs_its_own_program_in_both_directions() {
    let machine = tempfile::tempdir().unwrap();
    let (a, b) = two_checkouts(&machine);
    let outcomes = [a.xtask(), b.xtask(), a.xtask(), a.xtask(), b.xtask()];
    assert_eq!(outcomes, [compiled("a"), compiled("b"), compiled("a"), fresh("a"), compiled("b")]);
}

#[test]
fn plain_cargo_keeps_checkouts_apart_and_does_not_disturb_xtask() {
    let machine = tempfile::tempdir().unwrap();
    let (a, b) = two_checkouts(&machine);
    let outcomes = [a.xtask(), b.cargo(None), a.cargo(None), b.cargo(None), a.xtask()];
    assert_eq!(outcomes, [compiled("a"), compiled("b"), compiled("a"), fresh("b"), fresh("a")]);
}

#[test]
fn a_fresh_clone_compiles_only_what_differs_from_the_last_build() {
    let machine = tempfile::tempdir().unwrap();
    assert_eq!(Checkout::new(&machine, "a", "a").xtask(), compiled("a"));
    let clone =
        |name, word| Checkout { is_fresh_clone: true, ..Checkout::new(&machine, name, word) };
    assert_eq!(clone("same", "a").xtask(), fresh("a"));
    assert_eq!(clone("changed", "b").xtask(), compiled("b"));
    assert_eq!(clone("reverted", "a").xtask(), compiled("a"));
}

#[test]
fn output_that_was_not_built_since_a_change_is_not_fresh_in_a_checkout_with_older_files() {
    let machine = tempfile::tempdir().unwrap();
    let (a, b) = two_checkouts(&machine);
    let also_b = Checkout::new(&machine, "c", "b");
    assert_eq!(a.xtask(), compiled("a"));
    // As if it built another program.
    b.sources().track(|| Ok(())).unwrap();
    assert_eq!(also_b.xtask(), compiled("b"));
}

#[test]
fn new_content_with_an_old_time_is_compiled() {
    let machine = tempfile::tempdir().unwrap();
    let a = Checkout::new(&machine, "a", "a");
    assert_eq!(a.xtask(), compiled("a"));
    a.edit("restored");
    touch(&a.root, Path::new(MAIN), UNIX_EPOCH + Duration::from_secs(1)).unwrap();
    assert_eq!(a.xtask(), compiled("restored"));
}

#[test]
fn an_edit_during_a_build_does_not_reach_another_checkout_even_if_xtask_is_killed() {
    for is_killed in [false, true] {
        let machine = tempfile::tempdir().unwrap();
        let (a, also_a) = (Checkout::new(&machine, "a", "a"), Checkout::new(&machine, "b", "a"));
        let sources = a.sources();
        let edit_and_build = || {
            a.edit("edited");
            Ok(a.untracked())
        };
        let outcome = if is_killed {
            sources.update(|table| table.begin(&a.root, false)).and_then(|()| edit_and_build())
        } else {
            sources.track(edit_and_build)
        };
        drop(sources);
        assert_eq!([outcome.unwrap(), also_a.xtask()], [compiled("edited"), compiled("a")]);
    }
}

#[test]
fn only_processes_of_one_checkout_hold_the_build_folder_together() {
    let machine = tempfile::tempdir().unwrap();
    let a = Checkout::new(&machine, "a", "a");
    let claims = [a.sources(), a.sources()];
    let of_another = lock_file(&a.build_dir.join("sources/claim.lock")).unwrap();
    assert!(of_another.try_lock().is_err());
    drop(claims);
    assert!(of_another.try_lock().is_ok());
}
