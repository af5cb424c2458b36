//! A fixed number of time steps, each with the mean of the values added during it. New steps overwrite the oldest.

/// The start of a step in ms since the Unix epoch, and its values. NaN means unknown.
pub type Record<const N: usize> = (u64, [f32; N]);

/// A period that charts can show.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// Its name in the API and in file names.
    pub name: &'static str,
    /// The length of a step.
    pub step_ms: u64,
    /// How many steps are kept.
    pub steps: usize,
}

/// The last hour.
pub const HOUR: Span = Span { name: "hour", step_ms: 10_000, steps: 360 };
/// The last 24 hours.
pub const DAY: Span = Span { name: "day", step_ms: 120_000, steps: 720 };
/// The last 30 days.
pub const MONTH: Span = Span { name: "month", step_ms: 3_600_000, steps: 720 };

/// `N` time series over one span.
pub struct Ring<const N: usize> {
    pub span: Span,
    records: Vec<Record<N>>,
    /// The sum and the count of each series' values in the current step.
    sums: [(f64, u32); N],
}

impl<const N: usize> Ring<N> {
    /// A ring without values.
    pub fn new(span: Span) -> Self {
        Self { span, records: vec![(0, [f32::NAN; N]); span.steps], sums: [(0.0, 0); N] }
    }

    /// Puts back a record that was stored at `position`, unless its time belongs elsewhere, as after a torn write.
    pub fn restore(&mut self, position: usize, record: Record<N>) {
        if record.0 > 0 && self.position(record.0) == position {
            self.records[position] = record;
        }
    }

    /// Adds values measured at `now`. Returns the position of the record that changed, and the record.
    pub fn add(&mut self, now: u64, values: [f32; N]) -> (usize, Record<N>) {
        let (start, position) = (now - now % self.span.step_ms, self.position(now));
        if self.records[position].0 != start {
            self.sums = [(0.0, 0); N];
        }
        for (sum, value) in self.sums.iter_mut().zip(values).filter(|(_, value)| value.is_finite()) {
            *sum = (sum.0 + f64::from(value), sum.1 + 1);
        }
        let means = self.sums.map(|(sum, count)| if count == 0 { f32::NAN } else { (sum / f64::from(count)) as f32 });
        self.records[position] = (start, means);
        (position, (start, means))
    }

    /// When the span that ends at `now` starts.
    pub fn start(&self, now: u64) -> u64 {
        (now / self.span.step_ms + 1).saturating_sub(self.span.steps as u64) * self.span.step_ms
    }

    /// The series with this index, one value per step from [`Self::start`] until `now`; `None` where it is unknown.
    pub fn series(&self, index: usize, now: u64) -> Vec<Option<f32>> {
        let value = |start: u64| {
            let (at, values) = &self.records[self.position(start)];
            Some(values[index]).filter(|value| *at == start && value.is_finite())
        };
        (self.start(now)..=now).step_by(self.span.step_ms as usize).map(value).collect()
    }

    fn position(&self, at: u64) -> usize {
        (at / self.span.step_ms) as usize % self.span.steps
    }
}
