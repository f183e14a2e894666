//! Runs the commands that `docs/operations/cluster.md` shows for several machines, all on this one.
//!
//! Each block marked `sh` begins with where it is typed: `# on a, b and c`. A machine is a folder and two ports
//! here, so `/var/lib`, `/etc`, `a:9095` and `:9009` are read as those, and `systemctl` is the test itself. Nodes
//! start on all machines at once; everything else is done on one after the other. What needs one machine only is
//! typed by `pages.rs`. A block marked `yaml` is a file, which its first line names.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::sync::atomic::AtomicBool;

use loadtest::small_load::{assert_all_there, blast};
use testkit::installed::InstalledServer;
use testkit::ports::free_address;
use testkit::terminal::Terminal;
use testkit::wait::{TIMEOUT, await_for, eventually};

/// What a node logs once it serves.
const READY: &str = "msg=ready";
/// The heading of the page's last section, which starts a cluster of its own.
const PRODUCTION: &str = "\n## Production example\n";

/// Machines by name. What the first one has in its folder, all have below `/etc/varve`.
struct Room(BTreeMap<char, Machine>);

/// One of them.
struct Machine {
    terminal: Terminal,
    /// Where other nodes reach it.
    internal: String,
    /// What `systemctl` starts, once that is known.
    service: String,
}

/// Commands, and the machines on which they are typed.
#[derive(Debug, PartialEq, Eq)]
struct Block {
    places: Vec<char>,
    commands: Vec<String>,
}

impl Room {
    /// Nothing runs yet, and all have the certificates that `page` makes.
    fn new(page: &str) -> Self {
        let machine = || {
            let (terminal, internal) = (Terminal::new(), free_address());
            Machine { terminal, internal, service: String::new() }
        };
        let mut room = Self(('a'..='f').map(|name| (name, machine())).collect());
        for command in page.lines().filter_map(|line| line.strip_prefix("$ ")) {
            if command.starts_with("varve cluster certificates ") {
                room.take('a', command);
            }
        }
        room
    }

    /// A command as it has to read where all machines are this one.
    fn translate(&self, place: char, command: &str) -> String {
        let folder = |place: char| self.0[&place].terminal.folder.path().display().to_string();
        let machine = &self.0[&place];
        let command = command
            .replace("/var/lib", &folder(place))
            .replace("/etc/varve", &folder('a'))
            .replace("=:9009", &format!("={}", machine.terminal.address))
            .replace("=:9095", &format!("={}", machine.internal));
        self.0.iter().fold(command, |command, (name, other)| {
            command
                .replace(&format!("{name}:9095"), &other.internal)
                .replace(&format!("{name}:9009"), &other.terminal.address)
        })
    }

    fn play(&mut self, Block { places, commands }: &Block) {
        if let [command] = &**commands
            && command.starts_with("varve run ")
        {
            for place in places {
                let service = self.translate(*place, command);
                let machine = self.machine(*place);
                machine.terminal.start(&service);
                machine.service = service;
            }
            // None is ready before all are there.
            places.iter().for_each(|place| self.machine(*place).terminal.await_answer(READY));
            return;
        }
        for place in places {
            for command in commands {
                self.take(*place, command);
            }
        }
    }

    fn take(&mut self, place: char, command: &str) {
        let typed = self.translate(place, command);
        let Machine { terminal, service, .. } = self.machine(place);
        match command {
            "systemctl stop varve" => terminal.stop(),
            "systemctl restart varve" => {
                terminal.start(service);
                terminal.await_answer(READY);
            }
            _ => {
                let (status, said) = terminal.run(&typed);
                assert_eq!(status, Some(0), "{command}\n{said}");
            }
        }
    }

    /// Writes the files that `page` shows, on the first machine.
    fn write_files(&self, page: &str) {
        for text in fenced(page, "yaml") {
            let text = self.translate('a', text);
            let name = text.lines().next().and_then(|line| line.strip_prefix("# "));
            let name = name.expect("the first line names the file");
            let path = self.0[&'a'].terminal.folder.path().join(name);
            fs::write(path, &text).expect("the folder is writable");
        }
    }

    fn machine(&mut self, place: char) -> &mut Machine {
        self.0.get_mut(&place).expect("it is in the room")
    }
}

/// The page up to its production example, and that example.
fn sections() -> (String, String) {
    let page = fs::read_to_string("../docs/operations/cluster.md").expect("a page is text");
    let (tasks, production) = page.split_once(PRODUCTION).expect("the page has the example");
    (tasks.to_owned(), production.to_owned())
}

/// The contents of the code blocks that are marked with `language`.
fn fenced<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fence = format!("```{language}\n");
    page.split(fence.as_str()).skip(1).filter_map(|rest| rest.split("\n```").next()).collect()
}

/// The blocks of a page that are for several machines.
fn blocks(page: &str) -> Vec<Block> {
    let block = |text: &str| {
        let (remark, commands) = text.split_once('\n').expect("a remark and commands");
        let places = remark.strip_prefix("# on ").expect("the first line says where");
        // Everything else is a word.
        let places = places.split([' ', ',']).filter(|word| word.len() == 1);
        let commands = commands.replace("\\\n ", "");
        Block {
            places: places.flat_map(str::chars).collect(),
            commands: commands.lines().map(str::to_owned).collect(),
        }
    };
    fenced(page, "sh").into_iter().map(block).collect()
}

/// Machines on which nothing has been typed yet, and what the page has people type there.
fn open() -> (Room, Vec<Block>) {
    let (page, _) = sections();
    let blocks = blocks(&page);
    assert!(blocks.len() >= 7, "the page has {} blocks; has their form changed?", blocks.len());
    (Room::new(&page), blocks)
}

#[test]
#[ignore = "slow"]
fn a_node_that_becomes_one_of_three_is_not_needed_any_more() {
    let (mut room, blocks) = open();
    let (start, wait) = (&blocks[0], &blocks[1]);
    let (alone, _) = start.commands[0].split_once("--cluster.").expect("it is for a cluster");
    room.play(&Block { places: vec!['a'], commands: vec![alone.to_owned()] });
    let ledger = room.0[&'a'].terminal.folder.path().join("ledger");
    let load = blast(&room.0[&'a'].terminal.url(), 2, 30, &ledger);
    let report = load.run(&AtomicBool::new(false)).expect("the node takes the load");
    assert_eq!(report.samples_acked, 60_000);
    room.play(start);
    room.play(wait);
    room.machine('a').terminal.stop();
    assert_all_there(&room.0[&'c'].terminal.url(), &ledger);
}

#[test]
#[ignore = "slow"]
fn what_is_typed_on_several_machines_does_what_the_page_says() {
    let (mut room, blocks) = open();
    blocks.iter().for_each(|block| room.play(block));
    // Whoever has started last answers for all.
    let last = blocks.iter().rfind(|block| block.commands[0].starts_with("varve run "));
    let last = last.expect("nodes are started").places[0];
    room.take(last, "curl -sSf $VARVE_URL/api/v1/query -d query=up");
    room.0.values_mut().rev().for_each(|machine| machine.terminal.stop());
}

/// `moto` stands in for S3, and a listener for Slack and the dead man's switch.
#[test]
#[ignore = "needs moto"]
fn the_production_example_archives_notifies_and_backs_up() {
    let moto = InstalledServer::moto();
    for bucket in ["metrics", "backups"] {
        let made = ureq::put(format!("http://{}/{bucket}", moto.address)).send_empty();
        made.expect("moto makes a bucket");
    }
    let receiver = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    receiver.set_nonblocking(true).expect("the socket is open");
    let address = receiver.local_addr().expect("the socket is bound");
    let deploy = fs::canonicalize("../deploy").expect("the folder is there");
    let (_, page) = sections();
    let page = page
        .replace("region=eu-west-1", &format!("endpoint=http://{}", moto.address))
        .replace("DNS:a,DNS:b,DNS:c", "IP:127.0.0.1")
        .replace("cp -r deploy/", &format!("cp -r {}/", deploy.display()));
    let count = |text| page.matches(text).count();
    assert_eq!(count("s3://"), count("?endpoint=http://127.0.0.1:"), "no bucket is a real one");
    let (mut room, _) = open();
    room.machine('a').terminal.variables = vec![
        ("AWS_ACCESS_KEY_ID", "varve".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "varve".to_owned()),
        ("SLACK_URL", format!("http://{address}/slack")),
        ("WATCHDOG_URL", format!("http://{address}/watchdog")),
    ];
    room.write_files(&page);
    let mut blocks = blocks(&page);
    let Block { commands, .. } = blocks.pop().expect("the page ends with checks");
    blocks.iter().for_each(|block| room.play(block));

    for command in &commands {
        if command.ends_with("/status/archive") {
            let command = room.translate('a', command);
            eventually("the archive is used", || {
                let (_, said) = room.0[&'a'].terminal.run(&command);
                if said.contains(r#""state":"used""#) { Ok(()) } else { Err(said) }
            });
        } else {
            room.take('a', command);
        }
    }
    let notified = await_for("a notification", TIMEOUT, || {
        let (stream, _) = receiver.accept().ok()?;
        let request = BufReader::new(stream).lines().next()?.ok()?;
        request.starts_with("POST /slack ").then_some(())
    });
    assert!(notified.is_some(), "the alert has not reached Slack");
}

#[test]
fn a_block_says_where_it_is_typed() {
    let page = "```sh\n# on a, b and c, in turn\nx --y \\\n  --z\nw\n```\n```console\n$ x\n```\n";
    let commands = vec!["x --y  --z".to_owned(), "w".to_owned()];
    assert_eq!(blocks(page), [Block { places: vec!['a', 'b', 'c'], commands }]);
}
