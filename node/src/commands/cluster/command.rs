//! Has a cluster do something, and follows it until it is done.
//!
//! | | a person | a program (`-o json`) |
//! |---|---|---|
//! | | hears whenever it has come further | gets one object, at the end |
//! | `--watch` | sees all that goes on, anew every second | gets one object a second |

use std::io::Write;

use anyhow::bail;
use axum::http::Method;
use clap::Args;
use cluster::overview::{Overview, Task};
use serde::{Deserialize, Serialize};
use transfer::api::ApiRequest;

use super::progress::CommandState;
use super::{overview, pause, redraw, show};
use crate::commands::output::{Output, print};
use crate::commands::server::{SHORT_TIMEOUT, Server};

/// After so many looks in a row that show nothing of a command, it was taken back. The node that is asked may take a
/// moment to hear of it.
const POLLS_MAX: u32 = 5;

/// How a command is answered that is done at once.
#[derive(Debug, Args)]
pub(crate) struct CommandArgs {
    /// Output format: text for people, json for scripts.
    #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    output: Output,
    #[command(flatten)]
    server: Server,
}

/// How a command is followed that takes a while.
#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    /// Output format: text for people, json for scripts.
    #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    output: Output,
    /// Show all tasks of the cluster every second, until this one is done.
    #[arg(long)]
    watch: bool,
    /// Return immediately; `varve cluster status` shows the progress.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    server: Server,
}

/// The answer to a command.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Executed {
    has_changed: bool,
}

/// How far a command is.
#[derive(Debug, Serialize)]
struct Progress {
    has_changed: bool,
    is_done: bool,
    text: String,
    /// All that goes on in the cluster, as at `/api/v1/status/tasks`.
    tasks: Vec<Task>,
}

impl CommandArgs {
    /// Gives a command.
    pub(crate) fn give(&self, command: &str) -> anyhow::Result<()> {
        print(&execute(&self.server, command)?.said(self.output)?)
    }

    /// Runs `varve archive release`. The consequences go to standard error, because scripts may compare the output.
    pub(crate) fn release_archive(&self) -> anyhow::Result<()> {
        self.give("release-archive")?;
        if matches!(self.output, Output::Json) {
            return Ok(());
        }
        // The release has succeeded, even if the status cannot be read.
        let Ok(now) = overview(&self.server) else { return Ok(()) };
        let text = match now.archive_holder() {
            Some(node) => format!(
                "unarchived samples now expire with the raw retention, without rollups; archived days stay on node {node}"
            ),
            None => {
                "all archived days were given up; only the samples on the nodes remain".to_owned()
            }
        };
        Ok(writeln!(std::io::stderr(), "{text}")?)
    }

    /// Gives a command, and tells a person what begins with it.
    pub(super) fn give_and_show(
        &self,
        command: &str,
        show: impl Fn(&Overview) -> String,
    ) -> anyhow::Result<()> {
        let said = execute(&self.server, command)?.said(self.output)?;
        print(&match self.output {
            Output::Json => said,
            Output::Text => format!("{said}; {}", show(&overview(&self.server)?)),
        })
    }
}

impl WaitArgs {
    /// The node that receives the command.
    pub(crate) const fn server(&self) -> &Server {
        &self.server
    }

    /// Gives a command that is done at once, whatever it is about.
    pub(crate) fn give_at_once(&self, command: &str) -> anyhow::Result<()> {
        if self.watch {
            bail!("this command completes immediately, so there is nothing to watch; omit --watch");
        }
        print(&execute(&self.server, command)?.said(self.output)?)
    }

    /// Gives a command, and looks until nothing is left to do.
    pub(crate) fn give(
        &self,
        command: &str,
        look: impl Fn(&Overview) -> CommandState,
    ) -> anyhow::Result<()> {
        if self.watch && self.no_wait {
            bail!("--watch and --no-wait cannot be used together");
        }
        let executed = execute(&self.server, command)?;
        if self.no_wait {
            return print(&executed.said(self.output)?);
        }
        self.follow(executed.has_changed, |now| Ok(look(now)))
    }

    /// Polls the cluster and shows the progress, until `look` finds that nothing is left to do.
    pub(super) fn follow(
        &self,
        has_changed: bool,
        mut look: impl FnMut(&Overview) -> anyhow::Result<CommandState>,
    ) -> anyhow::Result<()> {
        let (mut told, mut polls_in_vain) = (String::new(), 0);
        loop {
            let now = overview(&self.server)?;
            let (text, is_done) = match look(&now)? {
                CommandState::Running(text) => (text, false),
                CommandState::Done(text) => (text, true),
                CommandState::Gone(why) if polls_in_vain >= POLLS_MAX => bail!(why),
                CommandState::Gone(_) => {
                    polls_in_vain += 1;
                    pause();
                    continue;
                }
            };
            polls_in_vain = 0;
            let progress = Progress { has_changed, is_done, text, tasks: now.tasks() };
            match self.said(&progress, &told)? {
                Some(said) if self.watch => redraw(&said)?,
                Some(said) => print(&said)?,
                None => {}
            }
            if is_done {
                return Ok(());
            }
            told = progress.text;
            pause();
        }
    }

    /// What there is to say, if anything, to one who was `told` something before.
    fn said(&self, progress: &Progress, told: &str) -> serde_json::Result<Option<String>> {
        let Progress { is_done, text, tasks, .. } = progress;
        Ok(match self.output {
            Output::Json if self.watch || *is_done => Some(serde_json::to_string(progress)?),
            Output::Text if self.watch => Some(format!("{text}\n\n{}", show::tasks(tasks))),
            Output::Text if text != told => Some(text.clone()),
            Output::Json | Output::Text => None,
        })
    }
}

impl Executed {
    fn said(&self, output: Output) -> serde_json::Result<String> {
        match output {
            Output::Json => serde_json::to_string(self),
            Output::Text if self.has_changed => Ok("done".to_owned()),
            Output::Text => Ok("nothing was changed".to_owned()),
        }
    }
}

pub(super) fn execute(server: &Server, command: &str) -> anyhow::Result<Executed> {
    let request = ApiRequest::new(Method::POST, &format!("/api/v1/cluster/{command}"));
    Ok(server.call(&ApiRequest { timeout: SHORT_TIMEOUT, ..request })?.data()?)
}

#[cfg(test)]
mod tests {
    use cluster::overview::Unit;

    use super::*;

    fn args(output: Output, watch: bool) -> WaitArgs {
        WaitArgs { output, watch, no_wait: false, server: Server::at("http://127.0.0.1:1") }
    }

    #[test]
    fn people_hear_news_programs_the_end_and_who_watches_everything() {
        let copy = Task {
            task: "node 4 gets partition 0".to_owned(),
            unit: Unit::Entries,
            done: 37,
            total: 93,
            left: 56,
        };
        let going = Progress {
            has_changed: true,
            is_done: false,
            text: "38 % copied".to_owned(),
            tasks: vec![copy],
        };
        let said = |output, watch, progress: &Progress, told| {
            args(output, watch).said(progress, told).unwrap()
        };
        assert_eq!(said(Output::Text, false, &going, "").as_deref(), Some("38 % copied"));
        assert_eq!(said(Output::Text, false, &going, "38 % copied"), None);
        let picture = [
            "38 % copied",
            "",
            "TASK                     DONE",
            "node 4 gets partition 0  37 of 93 entries",
        ];
        let picture = picture.join("\n");
        assert_eq!(said(Output::Text, true, &going, "38 % copied"), Some(picture));
        assert_eq!(said(Output::Json, false, &going, ""), None);
        let task =
            r#"{"task":"node 4 gets partition 0","unit":"entries","done":37,"total":93,"left":56}"#;
        let object = |is_done: bool, task: &str| {
            let start = format!(r#"{{"has_changed":true,"is_done":{is_done},"text":"38 % copied""#);
            Some(format!(r#"{start},"tasks":[{task}]}}"#))
        };
        assert_eq!(said(Output::Json, true, &going, ""), object(false, task));
        let done = Progress { is_done: true, tasks: Vec::new(), ..going };
        assert_eq!(said(Output::Json, false, &done, ""), object(true, ""));
    }

    #[test]
    fn an_order_that_contradicts_itself_is_not_given() {
        let refused = |no_wait, undo| {
            let args = WaitArgs { no_wait, ..args(Output::Text, true) };
            let given = match undo {
                true => args.give_at_once("unsplit?partition=0"),
                false => args.give("drain?node=1", |_| CommandState::Done(String::new())),
            };
            given.unwrap_err().to_string()
        };
        let both = "--watch and --no-wait cannot be used together";
        assert_eq!(refused(true, false), both);
        assert!(refused(false, true).ends_with("omit --watch"));
        assert!(refused(false, false).starts_with("no response from "), "it is given");
    }
}
