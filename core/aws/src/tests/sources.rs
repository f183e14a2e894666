//! Which identity a configuration selects.

use super::*;

#[tokio::test]
async fn sources_have_the_order_of_the_sdk() {
    let aws = FakeAws::new(&format!(
        "[default]\n{}[profile p]\n{}[profile bare]\nregion=r",
        keys("DEFAULT"),
        keys("P")
    ));
    let named = AwsSettings { profile: Some("p".into()), ..settings() };
    let own = AwsSettings {
        keys: AwsCredentials::from_keys(Some("OWN"), Some("s"), None),
        ..named.clone()
    };
    let token = "CONFIG_FILE=~/none CONTAINER_AUTHORIZATION_TOKEN=t";
    for (settings, variables, expected) in [
        (own, &[KEYS, WEB][..], "OWN"),
        (named, &[KEYS, WEB, "PROFILE=bare"], "P"),
        (settings(), &[KEYS, WEB, "PROFILE=p"], "ENV"),
        (settings(), &["ACCESS_KEY=OLD SECRET_KEY=s"], "OLD"),
        (settings(), &[WEB, POD, "PROFILE=p"], "JWT>web"),
        (settings(), &[POD, "PROFILE=p DEFAULT_PROFILE=bare"], "P"),
        (settings(), &["DEFAULT_PROFILE=p"], "P"),
        (settings(), &[POD, "PROFILE= ACCESS_KEY_ID=half"], "DEFAULT"),
        (settings(), &[POD, token, "CONTAINER_CREDENTIALS_RELATIVE_URI=/task"], "task:t"),
        (settings(), &[POD, token, "CONTAINER_AUTHORIZATION_TOKEN_FILE=~/token"], "pod:JWT"),
        (settings(), &[POD, "PROFILE=bare EC2_METADATA_DISABLED=true"], "pod:"),
        (settings(), &["CONFIG_FILE=~/none EC2_METADATA_DISABLED=false"], "instance:v2"),
    ] {
        let variables = variables.join(" ");
        assert_eq!(identity(&aws.chain(settings.clone(), &variables)).await, expected);
        let with_role = AwsSettings { role_arn: Some("r".into()), ..settings };
        assert_eq!(identity(&aws.chain(with_role, &variables)).await, format!("{expected}>r"));
    }
}

#[tokio::test]
async fn a_profile_assumes_its_role_with_any_source() {
    let own = keys("OWN");
    for (rest, expected) in [
        ("source_profile=base", "BASE>a"),
        ("source_profile=b\n[profile b]\nrole_arn=b\nsource_profile=base", "BASE>b>a"),
        (&format!("source_profile=a\n{own}"), "OWN>a"),
        (&format!("source_profile=base\n{own}"), "BASE>a"),
        (
            &format!("source_profile=b\n[profile b]\nrole_arn=b\nsource_profile=base\n{own}"),
            "OWN>b>a",
        ),
        (&own, "OWN>a"),
        ("credential_source=Environment", "ENV>a"),
        ("credential_source=EcsContainer", "pod:>a"),
        ("credential_source=Ec2InstanceMetadata", "instance:v2>a"),
        ("web_identity_token_file=~/token", "JWT>a"),
        ("source_profile=b\n[profile b]\nrole_arn=b\nweb_identity_token_file=~/token", "JWT>b>a"),
        (r#"credential_process="cat" "~/issued""#, "PROCESS>a"),
        ("", "pod:>a"),
    ] {
        let aws = FakeAws::new(&format!("[profile a]\nrole_arn=a\n{rest}"));
        aws.write(".aws/credentials", format!("[base]\n{}", keys("BASE")));
        aws.write(
            "issued",
            r#"{"Version":1,"accessKeyID":"PROCESS","SecretAccessKey":"s","Expiration":null}"#,
        );
        let chain = aws.chain(
            AwsSettings { profile: Some("a".into()), ..settings() },
            &format!("{KEYS} {POD}"),
        );
        assert_eq!(identity(&chain).await, expected, "{rest}");
    }
}

#[tokio::test]
async fn sts_gets_the_parameters_of_each_role() {
    let aws = FakeAws::new(&format!(
        "[default]\nrole_arn=arn:a\nexternal_id=x\nrole_session_name=me\nduration_seconds=7200\nregion=us-east-2\n{}",
        keys("K")
    ));
    let (role_arn, external_id) = (Some("b".into()), Some("y".into()));
    identity(
        &aws.chain(AwsSettings { role_arn, external_id, uses_fips_sts: true, ..settings() }, ""),
    )
    .await;
    let expected = [
        "7200&ExternalId=x&RoleArn=arn%3Aa&RoleSessionName=me",
        "900&ExternalId=y&RoleArn=b&RoleSessionName=varve",
    ];
    let start = "Remote POST https://sts-fips.us-east-2.amazonaws.com/ Action=AssumeRole";
    assert_eq!(
        aws.take_requests(),
        expected.map(|rest| format!("{start}&DurationSeconds={rest}&Version=2011-06-15"))
    );
}

#[tokio::test]
async fn a_broken_source_is_an_error_and_never_another_identity() {
    for (profile, variables, expected) in [
        ("", "PROFILE=typo", "\"typo\" does not exist"),
        ("", "SHARED_CREDENTIALS_FILE=~", "cannot read"),
        ("", "WEB_IDENTITY_TOKEN_FILE=~/token", "without AWS_ROLE_ARN"),
        ("", "WEB_IDENTITY_TOKEN_FILE=~/none ROLE_ARN=r", "cannot read"),
        ("", "CONTAINER_CREDENTIALS_RELATIVE_URI=@s3cret/", "is not a path"),
        ("", "CONTAINER_CREDENTIALS_FULL_URI=s3cret", "is not an address"),
        ("", "EC2_METADATA_DISABLED=TRUE", "AWS_EC2_METADATA_DISABLED"),
        (
            "role_arn=r\ncredential_source=Ec2InstanceMetadata",
            "EC2_METADATA_DISABLED=true",
            "DISABLED",
        ),
        ("aws_secret_access_key=s3cret", "", "only one of"),
        ("source_profile=b", "", "without role_arn"),
        ("role_arn=r\nsource_profile=b", "", "\"b\" does not exist"),
        ("role_arn=r\nsource_profile=b\n[profile b]", "", "has no credentials"),
        (
            "role_arn=r\nsource_profile=b\n[profile b]\nrole_arn=b\nsource_profile=default",
            "",
            "loop",
        ),
        ("role_arn=r\nsource_profile=b\ncredential_source=Environment", "", "has both"),
        ("role_arn=r\ncredential_source=Environment", "", "needs AWS_ACCESS_KEY_ID"),
        ("role_arn=r\ncredential_source=EcsContainer", "", "needs AWS_CONTAINER"),
        ("role_arn=r\ncredential_source=other", "", "unknown credential_source"),
        ("role_arn=r\nmfa_serial=m", "", "without MFA"),
        ("sso_session=s", "", "SSO and console logins are not supported"),
        ("credential_process=echo s3cret && exit 3", "", "exit status: 3"),
        ("credential_process=echo '\"s3cret\"'", "", "not a JSON object"),
        ("credential_process=echo {}", "", "Version"),
        ("credential_process=head -c 2000000 /dev/zero", "", "is longer than"),
    ] {
        let aws = FakeAws::new(&format!("[default]\n{profile}"));
        let error = identity(&aws.chain(settings(), variables)).await;
        assert!(
            error.contains(expected) && !error.contains("s3cret"),
            "{profile} {variables}: {error}"
        );
        assert!(aws.take_requests().is_empty(), "{profile} {variables}");
    }
}

#[tokio::test]
async fn the_instance_is_not_contacted_unless_the_caller_allows_it() {
    let aws = FakeAws::new("[profile a]\nrole_arn=a\ncredential_source=Ec2InstanceMetadata");
    for variables in ["", "PROFILE=a", "CONTAINER_CREDENTIALS_RELATIVE_URI=/task"] {
        let chain = aws.chain(AwsSettings::default(), variables);
        assert_eq!(chain.credentials().await, Err(ChainError::InstanceNotAllowed));
    }
    assert!(aws.take_requests().is_empty());
}

#[tokio::test]
async fn files_are_read_however_they_were_saved() {
    let text = "[ default ] ; é\r\n  AWS_Access_Key_ID: 'K' # mine\r\n  aws_secret_access_key=a#b;c=\r\n\
                #aws_access_key_id=old\r\nstray\r\ns3 =\r\n  aws_access_key_id = nested\r\n";
    let marked = format!("\u{feff}{text}");
    for bytes in [
        text.as_bytes().to_vec(),
        text.chars().map(|c| u8::try_from(c).unwrap()).collect(),
        marked.as_bytes().to_vec(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ] {
        let aws = FakeAws::new(&format!("[default]\n{}aws_session_token=other", keys("CONFIG")));
        aws.write(".aws/credentials", bytes);
        let found = aws.chain(settings(), "").credentials().await;
        assert_eq!(found.ok(), AwsCredentials::from_keys(Some("K"), Some("a#b;c="), None));
    }
}

#[tokio::test]
async fn a_section_titled_as_in_the_other_file_is_the_last_choice() {
    let aws = FakeAws::new(&format!("[a]\nrole_arn=r\nregion=here\n{}", keys("CONFIG")));
    aws.write(".aws/credentials", format!("[a]\n{}[profile b]\n{}", keys("A"), keys("B")));
    let chain = aws.chain(settings(), "PROFILE=a");
    assert_eq!([identity(&chain).await, chain.region().await.unwrap()], ["A", "here"]);
    assert_eq!(identity(&aws.chain(settings(), "PROFILE=b")).await, "B");
}

#[tokio::test(start_paused = true)]
async fn instance_metadata_falls_back_to_version_1() {
    let aws = FakeAws::new("");
    for fault in [Fault::Respond(403, ""), Fault::Respond(405, ""), Fault::Hang] {
        aws.fail(&[fault]);
        assert_eq!(identity(&aws.chain(settings(), "")).await, "instance:");
        aws.fail(&[fault]);
        assert!(
            identity(&aws.chain(settings(), "EC2_METADATA_V1_DISABLED=true"))
                .await
                .contains("IMDSv2")
        );
        aws.fail(&[fault, Fault::Respond(401, "")]);
        assert!(identity(&aws.chain(settings(), "")).await.contains("hop limit"));
    }
    assert!(aws.take_requests().iter().all(|request| request.starts_with("Local ")));
}
