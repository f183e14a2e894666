//! Regions, and the URLs of services.

use super::*;

#[test]
fn a_configured_endpoint_has_the_precedence_of_the_sdk() {
    let aws = FakeAws::new(
        "[default]\nendpoint_url=http://profile\nservices=s\n[services s]\nsts =\n  endpoint_url = http://services\n\
         [profile off]\nignore_configured_endpoint_urls=true",
    );
    let regional = "https://sts.r.amazonaws.com/";
    for (service, variables, expected) in [
        ("sts", "ENDPOINT_URL=http://all ENDPOINT_URL_STS=http://own/a", "http://own/a"),
        ("sts", "ENDPOINT_URL=http://all ENDPOINT_URL_S3=http://own", "http://all/"),
        ("ec2", "ENDPOINT_URL_EC2=ec2.example", "https://ec2.example/"),
        ("sts", "", "http://services/"),
        ("sts", "ENDPOINT_URL=https://bucket.vpce-1.s3.r.vpce.amazonaws.com", "http://services/"),
        ("sns", "", "http://profile/"),
        ("sts", "ENDPOINT_URL=http://all IGNORE_CONFIGURED_ENDPOINT_URLS=true", regional),
        ("sts", "ENDPOINT_URL=http://all PROFILE=off", regional),
    ] {
        assert_eq!(
            aws.chain(settings(), variables).endpoint(service, "r").unwrap().as_str(),
            expected
        );
    }
}

#[test]
fn the_default_endpoint_follows_from_the_region() {
    let aws = FakeAws::new("");
    let (fips, dual) = ("USE_FIPS_ENDPOINT=true", "USE_DUALSTACK_ENDPOINT=true");
    for (service, region, variables, expected) in [
        ("sns", "cn-north-1", "", Some("sns.cn-north-1.amazonaws.com.cn")),
        ("sts", "eusc-de-east-1", "", Some("sts.eusc-de-east-1.amazonaws.eu")),
        ("ec2", "us-isob-east-1", "", Some("ec2.us-isob-east-1.sc2s.sgov.gov")),
        ("ec2", "us-east-1", fips, Some("ec2-fips.us-east-1.amazonaws.com")),
        ("sts", "us-gov-west-1", fips, Some("sts.us-gov-west-1.amazonaws.com")),
        ("s3", "us-gov-west-1", fips, Some("s3-fips.us-gov-west-1.amazonaws.com")),
        ("sns", "eu-west-1", dual, Some("sns.eu-west-1.api.aws")),
        ("s3", "eu-west-1", dual, Some("s3.dualstack.eu-west-1.amazonaws.com")),
        ("sts", "elsewhere.example/", "", None),
    ] {
        let url = aws.chain(settings(), variables).endpoint(service, region).ok();
        assert_eq!(url.as_ref().and_then(|url| url.host_str()), expected);
    }
}

#[tokio::test]
async fn the_region_is_the_first_that_is_configured() {
    let aws = FakeAws::new("[profile p]\nregion=profile");
    let region = async |own: Option<&str>, default_region, variables: &str| {
        let settings = AwsSettings { region: own.map(str::to_owned), default_region, ..settings() };
        aws.chain(settings, &format!("{KEYS} {variables}")).region().await.ok()
    };
    for (own, variables, expected) in [
        (Some("own"), "REGION=a", Some("own")),
        (None, "REGION=a DEFAULT_REGION=b", Some("a")),
        (None, "DEFAULT_REGION=b PROFILE=p", Some("b")),
        (None, "PROFILE=p", Some("profile")),
        (None, "EC2_METADATA_DISABLED=true", None),
    ] {
        assert_eq!(region(own, DefaultRegion::Instance, variables).await.as_deref(), expected);
    }
    assert_eq!(region(None, DefaultRegion::None, "").await, None);
    assert!(aws.take_requests().is_empty());

    let endpoint = "EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1/";
    assert_eq!(region(None, DefaultRegion::Instance, endpoint).await.unwrap(), "ap-south-1");
    assert_eq!(aws.take_requests()[0], "Local PUT http://127.0.0.1:1/latest/api/token");
    aws.fail(&[Fault::Respond(200, "token"), Fault::Respond(404, "")]);
    assert_eq!(region(None, DefaultRegion::Instance, endpoint).await.unwrap(), "sa-east-1");
}
