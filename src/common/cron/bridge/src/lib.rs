//! A C interface to cron expressions in time zones, for `../cron.cc`. Times are seconds since the epoch.
//!
//! croner finds local times, and jiff's bundled zone data turns each into one instant. croner could do both,
//! but its rule for a change of daylight saving time depends on whether the expression has wildcards.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, TimeZone};

const HOUR: i64 = 3600;

pub struct ZonedCron {
    cron: Cron,
    zone: TimeZone,
}

impl ZonedCron {
    fn parse(expression: &str, zone: &str) -> Result<Self, String> {
        let parser = CronParser::builder()
            .seconds(Seconds::Optional)
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .build();
        let cron = parser
            .parse(expression)
            .map_err(|error| format!("cron is not valid: {error}"))?;

        match TimeZone::get(zone) {
            Ok(zone) if !zone.is_unknown() => Ok(Self { cron, zone }),
            _ => Err("timeZone is not the name of an IANA time zone, such as Europe/Oslo".into()),
        }
    }

    fn next_after(&self, after: i64) -> Option<i64> {
        let mut local = self.zone.to_datetime(Timestamp::from_second(after).ok()?);
        loop {
            local = self.cron.find_next_occurrence(&local, false).ok()?;
            let ambiguous = self.zone.to_ambiguous_timestamp(local);
            let earlier = ambiguous.earlier().ok()?;

            // A skipped time fires when the gap ends, and a repeated one the first time.
            let instant = match ambiguous.offset() {
                AmbiguousOffset::Gap { .. } => self.zone.following(earlier).next()?.timestamp(),
                _ => earlier,
            };
            if instant.as_second() > after {
                return Some(instant.as_second());
            }
        }
    }

    /// Returns the seconds from the start of an hour at which the expression fires, if it does in that hour.
    fn seconds_of_hour(&self) -> Vec<i64> {
        let pattern = &self.cron.pattern;
        let minutes = (0..60).filter(|&minute| pattern.minute_match(minute) == Ok(true));
        let seconds = (0..60).filter(|&second| pattern.second_match(second) == Ok(true));
        minutes
            .flat_map(|minute| {
                seconds
                    .clone()
                    .map(move |second| i64::from(60 * minute + second))
            })
            .collect()
    }

    /// Returns the start of the local hour of `time`, unless the zone's offset changes near it.
    fn plain_hour_of(&self, time: i64) -> Option<i64> {
        let local = self.zone.to_datetime(Timestamp::from_second(time).ok()?);
        let start = time - 60 * i64::from(local.minute()) - i64::from(local.second());

        let change = self
            .zone
            .following(Timestamp::from_second(start - 1).ok()?)
            .next();
        change
            .is_none_or(|change| change.timestamp().as_second() > start + HOUR)
            .then_some(start)
    }

    /// An hour is counted at once, or a long outage would cost a search for each second of it.
    fn passed(&self, after: i64, until: i64) -> Passed {
        let mut out = Passed {
            count: 0,
            last: after,
            next: 0,
        };
        let mut seconds = None;

        while let Some(time) = self.next_after(out.last) {
            if time > until {
                out.next = time;
                break;
            }

            out.count += 1;
            out.last = time;
            let Some(start) = self.plain_hour_of(time) else {
                continue;
            };

            let seconds = seconds.get_or_insert_with(|| self.seconds_of_hour());
            let reached = |time: i64| seconds.partition_point(|&second| start + second <= time);
            if let Some(last) = seconds[reached(time)..reached(until)].last() {
                out.count += (reached(until) - reached(time)) as u64;
                out.last = start + last;
            }
        }
        out
    }
}

/// As in `../cron.cc`.
#[repr(C)]
pub struct Passed {
    count: u64,
    last: i64,
    next: i64,
}

/// As in `../cron.cc`. The bytes are borrowed until the call returns.
#[repr(C)]
pub struct Text {
    data: *const u8,
    size: usize,
}

/// Returns null, and passes the reason to `on_error`, if the expression or the zone is not valid.
///
/// # Safety
/// Each text has a pointer, which is not null, to as many bytes as it says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn queen_cron_parse(
    expression: Text,
    zone: Text,
    on_error: extern "C" fn(context: *mut std::ffi::c_void, reason: Text),
    context: *mut std::ffi::c_void,
) -> Option<Box<ZonedCron>> {
    // SAFETY: the caller guarantees it.
    let read = |text: Text| {
        String::from_utf8_lossy(unsafe { std::slice::from_raw_parts(text.data, text.size) })
    };

    ZonedCron::parse(&read(expression), &read(zone))
        .inspect_err(|reason| {
            let (data, size) = (reason.as_ptr(), reason.len());
            on_error(context, Text { data, size });
        })
        .ok()
        .map(Box::new)
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_cron_passed(cron: &ZonedCron, after: i64, until: i64) -> Passed {
    cron.passed(after, until)
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_cron_free(cron: Box<ZonedCron>) {
    drop(cron);
}
