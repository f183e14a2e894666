//! Commands that run before or after those of a page, in the same session. They prepare what the page assumes, and check
//! the commands that it mentions without showing their output.

/// Starts a node with a series and a silence.
const BEFORE_BACKUP: &str = r#"
```console
$ echo "scrape_configs: [{job_name: drill, scrape_interval: 1s, static_configs: [{targets: ['127.0.0.1:9009']}]}]" > drill.yml
$ varve run --config.file=drill.yml --web.enable-admin-api --web.listen-address=127.0.0.1:9009
$ curl -s 127.0.0.1:9009/api/v1/query -d 'query=max_over_time(up[1h])'
…"job":"drill"…
$ curl -s 127.0.0.1:9009/api/v2/silences -H 'Content-Type: application/json' -d '{"comment":"maintenance","createdBy":"me",
> "matchers":[{"name":"job","value":"drill","isRegex":false}],"startsAt":"2026-01-01T00:00:00Z","endsAt":"2099-01-01T00:00:00Z"}'
{"silenceID":…
```
"#;

/// Restores the series and the silence from the backup that the page has taken.
const AFTER_BACKUP: &str = r#"
```console
^C
$ varve archive restore --from=./backup --storage.path=./restored --apply
$ varve run --storage.path=./restored --web.listen-address=127.0.0.1:9009
$ curl -s 127.0.0.1:9009/api/v1/query -d 'query=max_over_time(up[1h])'
…"job":"drill"…
$ curl -s 127.0.0.1:9009/api/v2/silences
…"comment":"maintenance"…
^C
```
"#;

/// Lists and changes the page's cluster, and then continues it from one node.
const AFTER_CLUSTER: &str = r#"
```console
$ varve cluster nodes
NODE  ADDRESS …  LEVEL  STATE  REPLICAS  LEADS  VERSION
…
$ varve cluster nodes -o json
[{"node":1,"address":"…
$ varve cluster partitions --watch
PARTITION  SERIES  NODES
0 …
^C
$ curl -s 127.0.0.1:9009/api/v1/status/tasks
{"status":"success","data":[…]}
$ varve cluster remove 3    # exits with 1
… only 2 nodes would stay, but each partition has 3 replicas; to keep fewer, first run `varve cluster set-replication 2`
$ varve cluster transfer-leader 0 2
node 2 leads partition 0
$ varve cluster move 0 --from=1 --to=2    # exits with 1
… node 2 already has partition 0
$ varve cluster set-replication 2
…each partition has 2 replicas
$ varve cluster set-replication 3
…each partition has 3 replicas
$ varve cluster set-replication 4    # exits with 1
… a partition cannot have 4 replicas: … for more, add nodes first
$ varve cluster split 0
…was split from partition 0
$ varve cluster status --wait=2m
cluster …; all is well
$ varve cluster split 1 --no-wait
done
$ varve cluster split 1 --undo    # works only while data is still being copied
…
$ varve cluster status --wait=2m
cluster …; all is well
$ varve cluster split --to=7
…the cluster has 7 partitions
$ varve cluster split --to=4
nothing to do: the cluster has 7 partitions already, and partitions cannot be merged
^C
$ varve cluster recover --storage.path=data/dev/node-1
…partition 0 (replica …) would continue alone after entry …
nothing was changed…
$ varve cluster recover --storage.path=data/dev/node-1 --apply
…the node can be started, and others can join it with empty directories…
$ varve run --storage.path=data/dev/node-1 --web.listen-address=127.0.0.1:9009
$ curl -s 127.0.0.1:9009/api/v1/query -d query=up
{"status":"success",…
^C
```
"#;

/// Looks for corruption in an intact data directory.
const AFTER_RECOVER: &str = r"
```console
$ varve run --storage.path=./data --web.listen-address=127.0.0.1:9009
^C
$ varve recover --storage.path=./data
…partition 0 (replica 2): log after 2 up to 2, checkpoint at 2
…nothing is damaged
```
";

/// Starts a node whose archive is a directory, which the page moves to a bucket.
const BEFORE_STORAGE: &str = r#"
```console
$ varve run --storage.path=./data --web.listen-address=127.0.0.1:9009 --archive.url=$PWD/archive
$ curl -s 127.0.0.1:9009/api/v1/status/archive
{"status":"success","data":{"archive":"…/archive","state":"used","copies":{…}}}
```
"#;

/// Lists the files of a day, and compacts it again.
const AFTER_STORAGE: &str = r"
```console
$ varve archive show 2026-06-09
TENANT     TABLE  SIZE     SAMPLES  METRICS  FILE
anonymous  1d     10.1 MB  5.75 G   …
anonymous  raw    388 MB   860 M    …
$ varve archive retry 2026-06-09
compaction 31 of 2026-06-09 started; varve archive ls shows when it has finished
```
";

/// The text of the page called `name`, with the commands that belong before and after it.
pub(super) fn surround(name: &str, page: &str) -> String {
    let (before, after) = match name {
        "backup.md" => (BEFORE_BACKUP, AFTER_BACKUP),
        "cluster.md" => ("", AFTER_CLUSTER),
        "recover.md" => ("", AFTER_RECOVER),
        "storage.md" => (BEFORE_STORAGE, AFTER_STORAGE),
        _ => ("", ""),
    };
    [before, page, after].concat()
}
