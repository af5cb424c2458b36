//! Holds the declarations against recorded traffic.

use super::{Call, encoding::Encoding, local, remote};

fn reencode<E: Encoding>(format: u8, recorded: &str) -> String {
    let Some(digits) = recorded.strip_prefix('x') else { return recorded.to_owned() };
    let value = E::decode(format, hex::decode(digits).expect("hex").into());
    value
        .and_then(|value| E::encode(format, &value))
        .map_or_else(|error| error.to_string(), |bytes| format!("x{}", hex::encode(bytes)))
}

/// Checks and removes the samples of one call.
fn check<Q: Encoding, A: Encoding>(samples: &mut Vec<&str>, network: &str, call: Call<Q, A>) {
    let prefix = format!("{network} {} ", call.number);
    let own = Vec::from_iter(samples.extract_if(.., |line| line.starts_with(&prefix)));
    assert!(!own.is_empty(), "no sample of {prefix}");
    for line in own {
        let fields = Vec::from_iter(line.split(' '));
        let format = fields[2].parse().expect("a format");
        let (request, response) = (reencode::<Q>(format, fields[5]), reencode::<A>(format, fields[6]));
        assert_eq!(format!("{prefix}{format} {:?} {} {request} {response}", call.lane, call.is_tagged), line);
    }
}

#[test]
fn every_call_keeps_its_recorded_bytes() {
    let mut samples = Vec::from_iter(include_str!("tests/recorded.txt").lines().filter(|line| !line.starts_with('#')));
    macro_rules! check {
        ($network:ident: $($call:ident)*) => { $(check(&mut samples, stringify!($network), $network::$call);)* };
    }
    check! { local:
        WRITE READ PUBLISH CHANGE STATUS TRANSFER IS_OUT LEADER WRITE_AT_HOME CONTROL SHARD_REPORT CATCH_UP SETTLED
        CLOCKS MOVING MOVER FORMAT ADOPT_FORMAT SESSION_TRACE ACTIVITY TURN TURN_ENDS ERASE WRITE_FOR SUBSCRIBERS
        REBUILD_MARK MEMORY_FULL
    }
    check! { remote:
        FOLLOW COPY TICK BATCH OVER WRITE READ BULK CONTROL DIGESTS CATCH_UP SETTLED SURVEY REVOCATIONS FORMATS
        ADOPT_FORMAT SEALING_KEYS SESSION_TRACE ACTIVITY MINT_KEYS BATCH_AT LOCATION LEASE RECALL MOVER BATCH_PART
        MIGRATING_READ MIGRATING_WRITE
    }
    assert_eq!(samples, [""; 0], "these calls are no longer declared");
}
