//! Records in, targets out; and a small name server, whose answers change.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::Ipv4Addr;
use std::sync::Arc;

use chassis::Tasks;
use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, CNAME, MX, NS, SRV, TXT};
use hickory_proto::rr::{Name, Record};
use parking_lot::Mutex;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};

use super::resolver::ResolvConf;
use super::*;
use crate::provider::tests::targets;

/// What the server says of each name; of others, that they do not exist.
type Zone = Arc<Mutex<BTreeMap<&'static str, Reply>>>;

enum Reply {
    Records(Vec<RData>),
    /// The same, but only by TCP.
    Long(Vec<RData>),
    Code(ResponseCode),
}

fn names(yaml: &str) -> DnsNames {
    DnsNames::new(&config::yaml::read(yaml).unwrap())
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn reply(question: &[u8], zone: &Zone, is_tcp: bool) -> Vec<u8> {
    let question = Message::from_vec(question).unwrap();
    let asked = question.queries[0].clone();
    let mut answer = Message::response(question.metadata.id, OpCode::Query);
    let records = match zone.lock().get(asked.name().to_ascii().as_str()) {
        Some(Reply::Long(_)) if !is_tcp => {
            answer.metadata.truncation = true;
            Vec::new()
        }
        Some(Reply::Records(records) | Reply::Long(records)) => records.clone(),
        Some(Reply::Code(code)) => {
            answer.metadata.response_code = *code;
            Vec::new()
        }
        None => {
            answer.metadata.response_code = ResponseCode::NXDomain;
            Vec::new()
        }
    };
    answer.add_answers(
        records.into_iter().map(|data| Record::from_rdata(asked.name().clone(), 60, data)),
    );
    answer.add_query(asked);
    answer.to_vec().unwrap()
}

/// Serves a zone at an address of this machine, and returns the port.
async fn serve(ip: [u8; 4], zone: &Zone) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::from(ip), 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let socket = UdpSocket::bind(address).await.unwrap();
    let (by_udp, by_tcp, tasks) = (Arc::clone(zone), Arc::clone(zone), Tasks::new());
    tasks.spawn("udp", async move {
        let mut packet = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut packet).await {
            socket.send_to(&reply(&packet[..length], &by_udp, false), from).await.unwrap();
        }
    });
    tasks.spawn("tcp", async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut question = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut question).await.unwrap();
            let answer = reply(&question, &by_tcp, true);
            stream.write_u16(answer.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&answer).await.unwrap();
        }
    });
    address.port()
}

/// Has names looked up as a `resolv.conf` with this text says.
fn resolved_by(text: &str, port: u16, mut names: DnsNames) -> (DnsNames, NamedTempFile) {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    names.resolver = Resolver { settings: file.path().to_owned(), port };
    (names, file)
}

#[test]
fn each_record_is_a_target() {
    let db = |host: &str| RData::SRV(SRV::new(0, 0, 3306, name(host)));
    let other = RData::TXT(TXT::try_from("something else".to_owned()).unwrap());
    let on_the_way = RData::CNAME(CNAME(name("www.example.com.")));
    let labels = ["srv_record_target", "srv_record_port", "mx_record_target", "ns_record_target"];
    for (yaml, records, expected) in [
        (
            "{names: [web.example.com.], type: A, port: 80}",
            vec![on_the_way, RData::A(A::new(192, 0, 2, 2))],
            vec!["192.0.2.2:80 web.example.com. | | | |"],
        ),
        (
            "{names: [web.example.com.], type: aaaa, port: 80}",
            vec![RData::AAAA(AAAA::new(0, 0, 0, 0, 0, 0, 0, 1))],
            vec!["[::1]:80 web.example.com. | | | |"],
        ),
        (
            "{names: [_mysql._tcp.db.example.com.]}",
            vec![db("db1.example.com."), other, db("db2.example.com.")],
            vec![
                "db1.example.com:3306 _mysql._tcp.db.example.com. |db1.example.com. |3306 | |",
                "db2.example.com:3306 _mysql._tcp.db.example.com. |db2.example.com. |3306 | |",
            ],
        ),
        ("{names: [_mysql._tcp.db.example.com.]}", vec![], vec![]),
        (
            "{names: [example.com.], type: MX, port: 25}",
            vec![RData::MX(MX::new(10, name("smtp.example.com.")))],
            vec!["smtp.example.com:25 example.com. | | |smtp.example.com. |"],
        ),
        (
            "{names: [example.com.], type: NS, port: 53}",
            vec![RData::NS(NS(name("ns.example.com.")))],
            vec!["ns.example.com:53 example.com. | | | |ns.example.com."],
        ),
    ] {
        let names = names(yaml);
        let asked = names.names[0].clone();
        let records: Vec<_> =
            records.into_iter().map(|data| Record::from_rdata(name(&asked), 60, data)).collect();
        let group = names.group(&asked, &records);
        let shown = group.targets.iter().map(|target| {
            let others = labels.map(|label| format!("|{}", target[&format!("__meta_dns_{label}")]));
            format!("{} {} {}", target[ADDRESS], target["__meta_dns_name"], others.join(" "))
        });
        assert_eq!(shown.collect::<Vec<_>>(), expected, "{yaml}");
        assert_eq!(group.source, asked);
    }
}

#[test]
fn names_are_completed_as_the_system_does() {
    let settings = ResolvConf::parse(
        "# a comment\nsearch old.test\nnameserver 127.0.0.53\nnameserver ::1\nnameserver nonsense\n\
         search one.test two.test.\noptions ndots:2 timeout:90 attempts:3 rotate\n",
    );
    assert_eq!(
        settings.servers,
        ["127.0.0.53", "::1"].map(|ip| ip.parse::<std::net::IpAddr>().unwrap())
    );
    assert_eq!((settings.timeout.as_secs(), settings.attempts), (30, 3));
    for (name, full) in [
        ("web", vec!["web.one.test.", "web.two.test.", "web."]),
        ("a.web", vec!["a.web.one.test.", "a.web.two.test.", "a.web."]),
        ("b.a.web", vec!["b.a.web.", "b.a.web.one.test.", "b.a.web.two.test."]),
        ("web.", vec!["web."]),
    ] {
        assert_eq!(settings.names(name), full);
    }
}

#[tokio::test]
async fn only_an_answer_of_all_removes_targets() {
    let zone = Zone::default();
    let port = serve([127, 0, 53, 1], &zone).await;
    let text = "nameserver 127.0.53.1\nsearch one.test two.test\noptions attempts:1";
    let names = names("{names: [web], type: A, port: 80}");
    let (names, _file) = resolved_by(text, port, names);
    let (groups, found) = GroupSender::for_test();
    let found = || {
        let found = found.borrow();
        let addresses =
            targets(&found).iter().map(|target| target[ADDRESS].clone()).collect::<Vec<_>>();
        (addresses, found.failure().map(str::to_owned))
    };

    zone.lock().insert("web.two.test.", Reply::Records(vec![RData::A(A::new(10, 0, 0, 1))]));
    names.refresh(&groups).await;
    assert_eq!(found(), (vec!["10.0.0.1:80".to_owned()], None));

    zone.lock().insert("web.two.test.", Reply::Code(ResponseCode::ServFail));
    names.refresh(&groups).await;
    let (addresses, failure) = found();
    assert_eq!(addresses, ["10.0.0.1:80"]);
    let failure = failure.unwrap();
    assert!(
        failure.starts_with(&format!("cannot resolve \"web\": 127.0.53.1:{port}: ")),
        "{failure}"
    );

    zone.lock().clear();
    names.refresh(&groups).await;
    assert_eq!(found(), (Vec::new(), None));
}

#[tokio::test]
async fn a_server_that_is_away_is_passed_over_and_long_answers_come_by_tcp() {
    let zone = Zone::default();
    let many: Vec<_> = (0..=255).map(|i| RData::A(A::new(10, 0, 0, i))).collect();
    zone.lock().insert("all.", Reply::Long(many));
    let port = serve([127, 0, 53, 2], &zone).await;
    let text = "nameserver 127.0.53.3\nnameserver 127.0.53.2";
    let (names, _file) = resolved_by(text, port, names("{names: [all], type: A, port: 80}"));
    assert_eq!(names.resolver.look_up("all", RecordType::A).await.unwrap().len(), 256);
}

#[tokio::test]
async fn settings_that_name_no_server_are_a_failure() {
    let (names, file) = resolved_by("search a.test", 53, names("{names: [a], type: A, port: 80}"));
    let reason = names.resolver.look_up("a", RecordType::A).await.unwrap_err();
    assert_eq!(reason, format!("{} lists no name server", file.path().display()));
}
