//! Virtual machines of Amazon, with a server on loopback in Amazon's place. All addresses that the provider may ask are
//! those of this server, also where a machine would learn about itself.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::{OriginalUri, State};
use axum::http::{HeaderMap, Method, StatusCode};
use chassis::Context;
use expect_test::{Expect, expect};
use model::clock::ManualClock;
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::*;

const ZONES: &str = "<DescribeAvailabilityZonesResponse><availabilityZoneInfo>
    <item><zoneName>eu-west-2a</zoneName><zoneState>available</zoneState><zoneId>euw2-az2</zoneId></item>
    <item><zoneName>eu-west-2b</zoneName><zoneId>euw2-az3</zoneId></item>
</availabilityZoneInfo></DescribeAvailabilityZonesResponse>";

const ROLE: &str = "<AssumeRoleResponse xmlns='https://sts.amazonaws.com/doc/2011-06-15/'><AssumeRoleResult>
    <AssumedRoleUser><Arn>arn:aws:sts::1:assumed-role/r/varve</Arn></AssumedRoleUser>
    <Credentials><AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
    <SessionToken>role-token</SessionToken><Expiration>2026-12-24T13:00:00Z</Expiration></Credentials>
</AssumeRoleResult></AssumeRoleResponse>";

const MACHINE: &str = r#"{"Code": "Success", "AccessKeyId": "MACHINE", "SecretAccessKey": "s", "Token": "machine-token"}"#;

/// A page with these machines, and the token of the next one.
fn page(instances: &str, next: &str) -> String {
    format!(
        "<?xml version='1.0' encoding='UTF-8'?>
        <DescribeInstancesResponse xmlns='http://ec2.amazonaws.com/doc/2016-11-15/'>
          <requestId>1</requestId>
          <reservationSet><item>
            <reservationId>r-1</reservationId><ownerId>123</ownerId><groupSet/>
            <instancesSet>{instances}</instancesSet>
          </item></reservationSet>
          {next}
        </DescribeInstancesResponse>"
    )
}

/// Answers requests, and writes them down.
#[derive(Clone, Default)]
struct Amazon {
    /// The pages of the list of machines, in their order.
    pages: Arc<[String]>,
    /// Who has asked for what.
    log: Arc<Mutex<Vec<String>>>,
}

async fn answer(
    State(amazon): State<Amazon>,
    method: Method,
    OriginalUri(uri): OriginalUri,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let header = |name: &str| headers.get(name).map_or("", |value| value.to_str().unwrap());
    let login = header("authorization");
    let who = login
        .split_once("Credential=")
        .and_then(|(_, rest)| rest.split_once(", "))
        .map_or(login, |(who, _)| who);
    let token = header("x-amz-security-token");
    amazon.log.lock().push(format!("{who} {token} {method} {uri} {body}"));
    let is = |action: &str| body.contains(&format!("Action={action}&"));
    let found = match uri.path() {
        "/latest/api/token" => "session",
        "/latest/meta-data/placement/region" => "eu-west-2",
        "/latest/meta-data/iam/security-credentials/" => "web",
        "/latest/meta-data/iam/security-credentials/web" | "/container" => MACHINE,
        _ if is("DescribeAvailabilityZones") => ZONES,
        _ if is("AssumeRole") || is("AssumeRoleWithWebIdentity") => ROLE,
        _ if is("DescribeInstances") => {
            let page =
                body.split_once("NextToken=").map_or(0, |(_, token)| token[..1].parse().unwrap());
            &amazon.pages[page]
        }
        _ => return (StatusCode::NOT_FOUND, String::new()),
    };
    let is_stranger = uri.path() == "/" && who.starts_with("STRANGER/");
    match is_stranger {
        true => {
            let error = "<Code>AuthFailure</Code><Message>AWS was not able to validate the credentials</Message>";
            (
                StatusCode::UNAUTHORIZED,
                format!("<Response><Errors><Error>{error}</Error></Errors></Response>"),
            )
        }
        false => (StatusCode::OK, found.to_owned()),
    }
}

/// What a section finds, as text, and who has asked.
async fn list(
    pages: Vec<String>,
    section: Value,
    variables: &[(&str, &str)],
) -> (Result<String, String>, Vec<String>) {
    let amazon = Amazon { pages: pages.into(), log: Arc::default() };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let app = Router::new().fallback(answer).with_state(amazon.clone());
    let context = Context::new(Arc::new(ManualClock::new(1_440_938_160_000)));
    context.tasks.spawn("amazon", async move { axum::serve(listener, app).await.unwrap() });

    let mut environment = Environment::new(&context);
    let mut known: HashMap<String, String> = variables
        .iter()
        .map(|(name, value)| ((*name).to_owned(), value.replace("SERVER", &url)))
        .collect();
    for name in
        ["AWS_ENDPOINT_URL_EC2", "AWS_ENDPOINT_URL_STS", "AWS_EC2_METADATA_SERVICE_ENDPOINT"]
    {
        known.insert(name.to_owned(), url.clone());
    }
    environment.variables = Arc::new(known);
    let section = Http::<Ec2>::deserialize(section).unwrap();
    let mut instances = Ec2Instances::new(&section, &environment).unwrap().listing;
    let found = instances.list().await.map(|groups| {
        let [group] = &groups[..] else { panic!("{groups:?}") };
        let targets = group.targets.iter().map(|target| {
            let lines = target.iter().enumerate().map(|(i, (name, value))| {
                let name = name.strip_prefix("__meta_ec2_").unwrap_or(name);
                format!("{} {name}={value}\n", if i == 0 { "-" } else { " " })
            });
            lines.collect::<String>()
        });
        std::iter::once(format!("{}\n", group.source)).chain(targets).collect()
    });
    let log = amazon.log.lock().clone();
    (found, log)
}

fn keys(more: Value) -> Value {
    let mut section = json!({ "region": "eu-west-2", "access_key": "KEY", "secret_key": "s" });
    section.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    section
}

async fn check(instance: &str, expected: Expect) {
    let (found, _) = list(vec![page(instance, "")], keys(json!({ "port": 4242 })), &[]).await;
    expected.assert_eq(&found.unwrap());
}

#[tokio::test]
async fn machines_have_the_labels_that_prometheus_gives_them() {
    check(
        "<item>
            <instanceId>i-full</instanceId><imageId>ami-full</imageId>
            <instanceState><code>16</code><name>running</name></instanceState>
            <privateDnsName>ip-10-0-0-1.ec2.internal</privateDnsName>
            <dnsName>ec2-42-42-42-42.compute-1.amazonaws.com</dnsName>
            <instanceType>t3.micro</instanceType><instanceLifecycle>spot</instanceLifecycle>
            <placement><availabilityZone>eu-west-2a</availabilityZone><tenancy>default</tenancy></placement>
            <platform>windows</platform><subnetId>subnet-1</subnetId><vpcId>vpc-1</vpcId>
            <privateIpAddress>10.0.0.1</privateIpAddress><ipAddress>42.42.42.42</ipAddress>
            <architecture>x86_64</architecture>
            <tagSet>
                <item><key>Name</key><value>a &amp; b</value></item><item><key>app:team</key><value/></item>
            </tagSet>
            <networkInterfaceSet>
                <item><subnetId>subnet-1</subnetId><attachment><deviceIndex>0</deviceIndex></attachment><ipv6AddressesSet>
                    <item><ipv6Address>2001:db8::1</ipv6Address></item>
                </ipv6AddressesSet></item>
                <item><subnetId>subnet-2</subnetId><attachment><deviceIndex>1</deviceIndex></attachment><ipv6AddressesSet>
                    <item><ipv6Address>2001:db8::2</ipv6Address><isPrimaryIpv6>true</isPrimaryIpv6></item>
                </ipv6AddressesSet></item>
                <item><subnetId>subnet-1</subnetId></item>
            </networkInterfaceSet>
        </item>",
        expect![[r"
            eu-west-2
            - __address__=10.0.0.1:4242
              ami=ami-full
              architecture=x86_64
              availability_zone=eu-west-2a
              availability_zone_id=euw2-az2
              default_ipv6_address=2001:db8::2
              instance_id=i-full
              instance_lifecycle=spot
              instance_state=running
              instance_type=t3.micro
              ipv6_addresses=,2001:db8::1,2001:db8::2,
              owner_id=123
              platform=windows
              primary_ipv6_addresses=,,2001:db8::2,
              primary_subnet_id=subnet-1
              private_dns_name=ip-10-0-0-1.ec2.internal
              private_ip=10.0.0.1
              public_dns_name=ec2-42-42-42-42.compute-1.amazonaws.com
              public_ip=42.42.42.42
              region=eu-west-2
              subnet_id=,subnet-1,subnet-2,
              tag_Name=a & b
              tag_app_team=
              vpc_id=vpc-1
        "]],
    )
    .await;
}

#[tokio::test]
async fn machines_need_an_address_and_nothing_else() {
    check(
        "<item><instanceId>i-none</instanceId></item>
        <item>
            <instanceId>i-six</instanceId><subnetId>s</subnetId><vpcId>v</vpcId>
            <networkInterfaceSet><item><subnetId>s</subnetId><ipv6AddressesSet>
                <item><ipv6Address>2001:db8::3</ipv6Address></item>
            </ipv6AddressesSet></item></networkInterfaceSet>
        </item>
        <item><instanceId>i-old</instanceId><privateIpAddress>10.0.0.2</privateIpAddress></item>",
        expect![[r"
            eu-west-2
            - __address__=[2001:db8::3]:4242
              default_ipv6_address=2001:db8::3
              instance_id=i-six
              ipv6_addresses=,2001:db8::3,
              owner_id=123
              primary_subnet_id=s
              region=eu-west-2
              subnet_id=,s,
              vpc_id=v
            - __address__=10.0.0.2:4242
              instance_id=i-old
              owner_id=123
              private_ip=10.0.0.2
              region=eu-west-2
        "]],
    )
    .await;
}

fn machine(ip: &str) -> String {
    format!("<item><instanceId>i</instanceId><privateIpAddress>{ip}</privateIpAddress></item>")
}

#[tokio::test]
async fn a_long_list_comes_in_pages_and_filters_go_along() {
    let pages = vec![
        page(&machine("10.0.0.1"), "<nextToken>1</nextToken>"),
        page(&machine("10.0.0.2"), "<nextToken/>"),
    ];
    let filters = json!([{ "name": "tag:team", "values": ["a b", "c"] }, { "name": "vpc-id", "values": ["v"] }]);
    let (found, log) = list(pages, keys(json!({ "filters": filters })), &[]).await;
    let found = found.unwrap();
    assert!(
        found.contains("__address__=10.0.0.1:80") && found.contains("__address__=10.0.0.2:80"),
        "{found}"
    );
    expect![[r"
        KEY/20150830/eu-west-2/ec2/aws4_request  POST / Action=DescribeAvailabilityZones&Version=2016-11-15
        KEY/20150830/eu-west-2/ec2/aws4_request  POST / Action=DescribeInstances&Filter.1.Name=tag%3Ateam&Filter.1.Value.1=a+b&Filter.1.Value.2=c&Filter.2.Name=vpc-id&Filter.2.Value.1=v&MaxResults=1000&Version=2016-11-15
        KEY/20150830/eu-west-2/ec2/aws4_request  POST / Action=DescribeInstances&Filter.1.Name=tag%3Ateam&Filter.1.Value.1=a+b&Filter.1.Value.2=c&Filter.2.Name=vpc-id&Filter.2.Value.1=v&MaxResults=1000&NextToken=1&Version=2016-11-15
    "]]
    .assert_eq(&(log.join("\n") + "\n"));
}

#[tokio::test]
async fn credentials_are_the_first_that_there_are() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let profiles = file(
        "credentials",
        "# keys\n[default]\naws_access_key_id = DEFAULT\naws_secret_access_key=s\n\n[prod]\naws_access_key_id = PROD\n\
         aws_secret_access_key = s\naws_session_token = prod-token\n[role]\nrole_arn = arn:r\nsource_profile = prod\n",
    );
    let token = file("token", "pod-token\n");
    let none = folder.path().join("none").to_str().unwrap().to_owned();
    let variables = [("AWS_ACCESS_KEY_ID", "VARIABLE"), ("AWS_SECRET_ACCESS_KEY", "s")];
    let files = |profiles: &str| {
        vec![
            ("AWS_CONFIG_FILE", none.clone()),
            ("AWS_SHARED_CREDENTIALS_FILE", profiles.to_owned()),
        ]
    };
    let region = json!({ "region": "eu-west-2" });
    let in_region = |more: Value| {
        let mut section = region.clone();
        section.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        section
    };
    let pod = [("AWS_WEB_IDENTITY_TOKEN_FILE", token.as_str()), ("AWS_ROLE_ARN", "arn:r")];
    let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", "SERVER/container")];
    for (section, more, profiles, expected) in [
        (keys(json!({})), &variables[..], &profiles, "KEY/ "),
        (in_region(json!({ "profile": "prod" })), &variables[..], &profiles, "PROD/ prod-token"),
        (in_region(json!({ "profile": "role" })), &[], &profiles, "ROLE/ role-token"),
        (region.clone(), &[("AWS_PROFILE", "role")], &profiles, "ROLE/ role-token"),
        (region.clone(), &variables[..], &profiles, "VARIABLE/ "),
        (region.clone(), &pod[..], &profiles, "ROLE/ role-token"),
        (region.clone(), &[], &profiles, "DEFAULT/ "),
        (region.clone(), &container[..], &none, "MACHINE/ machine-token"),
        // Not even the region is given.
        (json!({}), &[], &none, "MACHINE/ machine-token"),
        (keys(json!({ "role_arn": "arn:r", "external_id": "x" })), &[], &none, "ROLE/ role-token"),
    ] {
        let files = files(profiles);
        let mut known: Vec<(&str, &str)> =
            files.iter().map(|(name, value)| (*name, value.as_str())).collect();
        known.extend(more);
        let (found, log) =
            list(vec![page(&machine("10.0.0.1"), "")], section.clone(), &known).await;
        found.unwrap();
        let who = log.last().unwrap().replace("20150830/eu-west-2/ec2/aws4_request", "");
        assert!(
            who.starts_with(&format!("{expected} POST / Action=DescribeInstances")),
            "{section}: {log:#?}"
        );
    }
}

#[tokio::test]
async fn a_refusal_is_told_as_it_was_given() {
    let section = json!({ "region": "eu-west-2", "access_key": "STRANGER", "secret_key": "s" });
    let (found, _) = list(vec![page("", "")], section, &[]).await;
    assert_eq!(
        found.unwrap_err(),
        "DescribeInstances: AuthFailure: AWS was not able to validate the credentials"
    );
}
