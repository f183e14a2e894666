//! The methods of Go's `time.Time`. Go's templates cannot call those with several results, such as `Date` and `Zone`.

use chrono::{Datelike as _, Timelike as _};

use super::{SECOND_NS, ns, string};
use crate::template::clock::{DAYS, MONTHS, RFC_3339, Time};
use crate::template::functions::{Function, Parameter, Problem, text, time};
use crate::template::value::{Named, Value};
use crate::zone::TimeZone;

pub(super) static TIME: &[Function] = &[
    Function::new("Format", &[Parameter::Text], |_, args| {
        Ok(time(&args[0]).format(text(&args[1])).into())
    }),
    Function::new("String", &[], string),
    Function::new("GoString", &[], |_, args| Ok(time(&args[0]).to_source().into())),
    Function::new("Unix", &[], |_, args| int(time(&args[0]).at.timestamp())),
    Function::new("UnixMilli", &[], |_, args| int(time(&args[0]).at.timestamp_millis())),
    Function::new("UnixMicro", &[], |_, args| int(time(&args[0]).at.timestamp_micros())),
    Function::new("UnixNano", &[], |_, args| {
        // Overflows as in Go, which shows in the zero `EndsAt` of a firing alert.
        let at = time(&args[0]).at;
        int(at.timestamp().wrapping_mul(SECOND_NS).wrapping_add(at.nanosecond().into()))
    }),
    Function::new("UTC", &[], |_, args| Ok(Value::Time(time(&args[0]).in_zone(&TimeZone::UTC)))),
    Function::new("Local", &[], |env, args| {
        Ok(Value::Time(time(&args[0]).in_zone(&env.local_zone)))
    }),
    Function::new("In", &[Parameter::Location], |_, args| match &args[1] {
        Value::Location(zone) => Ok(Value::Time(time(&args[0]).in_zone(zone))),
        _ => Err("time: missing Location in call to Time.In".into()),
    }),
    Function::new("Location", &[], |_, args| Ok(Value::Location(time(&args[0]).zone.clone()))),
    Function::new("IsDST", &[], |_, args| {
        let Time { at, zone } = time(&args[0]);
        Ok(Value::Bool(zone.period(*at).is_dst))
    }),
    Function::new("IsZero", &[], |_, args| Ok(Value::Bool(time(&args[0]).absolute_ns() == 0))),
    Function::new("After", &[Parameter::Time], |_, args| Ok(Value::Bool(difference(args) > 0))),
    Function::new("Before", &[Parameter::Time], |_, args| Ok(Value::Bool(difference(args) < 0))),
    Function::new("Equal", &[Parameter::Time], |_, args| Ok(Value::Bool(difference(args) == 0))),
    Function::new("Compare", &[Parameter::Time], |_, args| int(difference(args).signum())),
    Function::new("Sub", &[Parameter::Time], |_, args| Ok(Value::Duration(difference(args)))),
    Function::new("Add", &[Parameter::Duration], |_, args| {
        in_range(time(&args[0]).add(ns(&args[1])))
    }),
    Function::new("Truncate", &[Parameter::Duration], |_, args| {
        in_range(time(&args[0]).to_multiple(ns(&args[1]), false))
    }),
    Function::new("Round", &[Parameter::Duration], |_, args| {
        in_range(time(&args[0]).to_multiple(ns(&args[1]), true))
    }),
    Function::new("AddDate", &[Parameter::Int; 3], |_, args| {
        let [years, months, days] = [1, 2, 3].map(|at| args[at].as_int().unwrap_or(0));
        in_range(time(&args[0]).add_date(years, months, days))
    }),
    Function::new("Year", &[], |_, args| int(time(&args[0]).wall_clock().year())),
    Function::new("Month", &[], |_, args| {
        let number = time(&args[0]).wall_clock().month();
        Ok(Value::Named(Named { number, name: MONTHS[number as usize - 1], go_type: "time.Month" }))
    }),
    Function::new("Weekday", &[], |_, args| {
        let number = time(&args[0]).wall_clock().weekday().num_days_from_sunday();
        Ok(Value::Named(Named { number, name: DAYS[number as usize], go_type: "time.Weekday" }))
    }),
    Function::new("Day", &[], |_, args| int(time(&args[0]).wall_clock().day())),
    Function::new("YearDay", &[], |_, args| int(time(&args[0]).wall_clock().ordinal())),
    Function::new("Hour", &[], |_, args| int(time(&args[0]).wall_clock().hour())),
    Function::new("Minute", &[], |_, args| int(time(&args[0]).wall_clock().minute())),
    Function::new("Second", &[], |_, args| int(time(&args[0]).wall_clock().second())),
    Function::new("Nanosecond", &[], |_, args| int(time(&args[0]).at.nanosecond())),
    Function::new("MarshalJSON", &[], |_, args| appended(args, format!("\"{}\"", rfc_3339(args)?))),
    Function::new("MarshalText", &[], |_, args| appended(args, rfc_3339(args)?)),
    Function::new("AppendText", &[Parameter::Bytes], |_, args| appended(args, rfc_3339(args)?)),
    Function::new("MarshalBinary", &[], |_, args| appended(args, time(&args[0]).to_binary())),
    Function::new("GobEncode", &[], |_, args| appended(args, time(&args[0]).to_binary())),
    Function::new("AppendBinary", &[Parameter::Bytes], |_, args| {
        appended(args, time(&args[0]).to_binary())
    }),
    Function::new("AppendFormat", &[Parameter::Bytes, Parameter::Text], |_, args| {
        appended(args, time(&args[0]).format(text(&args[2])))
    }),
];

fn int(number: impl Into<i64>) -> Result<Value, Problem> {
    Ok(Value::Int(number.into()))
}

fn difference(args: &[Value]) -> i64 {
    time(&args[0]).since(time(&args[1]))
}

fn in_range(time: Option<Time>) -> Result<Value, Problem> {
    Ok(Value::Time(time.ok_or("date out of range")?))
}

fn rfc_3339(args: &[Value]) -> Result<String, Problem> {
    let time = time(&args[0]);
    match time.wall_clock().year() {
        0..=9_999 => Ok(time.format(RFC_3339)),
        _ => Err("year outside of range [0,9999]".into()),
    }
}

/// `more` after the bytes of the method's first argument, if it has one.
fn appended(args: &[Value], more: impl AsRef<[u8]>) -> Result<Value, Problem> {
    /// Each byte is a value of its own, so such lists must stay short.
    const BYTES_MAX: usize = 1_024;
    let mut bytes = args.get(1).and_then(Value::to_bytes).unwrap_or_default();
    bytes.extend(more.as_ref());
    if bytes.len() > BYTES_MAX {
        return Err(format!("list of more than {BYTES_MAX} bytes").into());
    }
    Ok(Value::bytes(&bytes))
}
