//! The load that each slot contributes to its shard.

use shoal_resp::Frame;
use shoal_slots::{Address, Slot, SlotSet};

use crate::cluster::{Cluster, Node};
use crate::error::Error;
use crate::goal::Measure;
use crate::io::{Counters, Effect, Io, Request};

/// The number of slots that one request measures.
const SLOTS_PER_REQUEST: usize = 512;
/// The number of keys per slot and database whose memory usage is queried.
const SAMPLE_KEYS: usize = 16;
/// Measured loads that differ by at most this percentage of their mean count as even. Writes and
/// sampling would otherwise cause a small migration in every run.
const TOLERANCE_PERCENT: u64 = 2;
/// The upper bound of a slot's weight, which keeps the sum of all weights within 64 bits.
const WEIGHT_MAX: u64 = 1 << 48;

/// The weight of each slot. The default gives every slot the weight 1.
#[derive(Clone, Debug, Default)]
pub(crate) struct Weights(Option<Vec<u64>>);

impl Weights {
    /// Queries the primaries of `cluster` for the weights of their slots.
    pub(crate) async fn measure(io: &Io, cluster: &Cluster, by: Measure) -> Result<Self, Error> {
        if by == Measure::Slots {
            return Ok(Self::default());
        }
        Self::measure_on(io, cluster.primaries().collect(), by).await
    }

    /// Like [`Self::measure`], for the slots of some primaries. The others get the weight 0.
    pub(crate) async fn measure_on(
        io: &Io,
        primaries: Vec<&Node>,
        by: Measure,
    ) -> Result<Self, Error> {
        let mut weights = vec![0; Slot::all().count()];
        for primary in primaries {
            let text = format!("Measuring the slots of {}", primary.address);
            io.perform(Effect::Progress(text, Counters::new())).await;
            let slots = Vec::from_iter(primary.slots.iter());
            measure_slots(io, primary, &slots, by, &mut weights).await?;
        }
        Ok(Self::measured(weights))
    }

    pub(crate) const fn measured(weights: Vec<u64>) -> Self {
        Self(Some(weights))
    }

    pub(crate) fn of(&self, slot: Slot) -> u64 {
        (self.0.as_ref()).map_or(1, |weights| weights[usize::from(slot.get())])
    }

    pub(crate) fn sum(&self, slots: &SlotSet) -> u64 {
        match self.0 {
            None => slots.len() as u64,
            Some(_) => slots.iter().map(|slot| self.of(slot)).sum(),
        }
    }

    /// Returns the largest difference between two loads that counts as even.
    pub(crate) fn tolerance(&self, mean: u64) -> u64 {
        (self.0.as_ref()).map_or(0, |_| mean / 100 * TOLERANCE_PERCENT)
    }
}

/// Returns up to `count` of the highest slots of `primary`, whose keys use at most `bytes` of memory
/// together. With `only_data`, skips the slots without keys, and stops once most of `bytes` is used.
pub(crate) async fn highest_within(
    io: &Io,
    primary: &Node,
    count: usize,
    mut bytes: u64,
    only_data: bool,
) -> Result<SlotSet, Error> {
    let (mut selected, mut weights) = (Vec::new(), vec![0; Slot::all().count()]);
    let (slots, remainder) = (Vec::from_iter(primary.slots.iter()), bytes / 8);
    for slots in slots.rchunks(SLOTS_PER_REQUEST) {
        measure_slots(io, primary, slots, Measure::Memory, &mut weights).await?;
        for slot in slots.iter().rev() {
            let weight = weights[usize::from(slot.get())];
            if (u64::from(only_data)..=bytes).contains(&weight) && selected.len() < count {
                bytes -= weight;
                selected.push(*slot);
            }
        }
        if selected.len() == count || only_data && bytes <= remainder {
            break;
        }
    }
    Ok(selected.into_iter().collect())
}

async fn measure_slots(
    io: &Io,
    primary: &Node,
    slots: &[Slot],
    by: Measure,
    weights: &mut [u64],
) -> Result<(), Error> {
    let address = &primary.address;
    for &db in &primary.status.databases {
        for slots in slots.chunks(SLOTS_PER_REQUEST) {
            let counts = count_keys(io, address, db, slots).await?;
            let counts = slots.iter().zip(counts).filter(|it| it.1 > 0);
            let (slots, counts): (Vec<Slot>, Vec<u64>) = counts.unzip();
            let sizes = match by {
                Measure::Memory if !slots.is_empty() => mean_sizes(io, address, db, &slots).await?,
                _ => vec![1; slots.len()],
            };
            for ((slot, count), size) in slots.iter().zip(counts).zip(sizes) {
                let weight = &mut weights[usize::from(slot.get())];
                *weight = (weight.saturating_add(count.saturating_mul(size))).min(WEIGHT_MAX);
            }
        }
    }
    Ok(())
}

/// Returns the number of keys in each of `slots` in one database of a node.
pub(crate) async fn count_keys(
    io: &Io,
    address: &Address,
    db: u32,
    slots: &[Slot],
) -> Result<Vec<u64>, Error> {
    let add = |request: Request, slot: &Slot| {
        request.with_args("CLUSTER COUNTKEYSINSLOT", [slot.to_string()])
    };
    let request = slots.iter().fold(Request::to(address), add);
    Ok(io.query_in(db, request).await?.iter().map(number).collect())
}

/// Returns the mean memory usage of a sample of the keys in each of `slots`.
async fn mean_sizes(
    io: &Io,
    address: &Address,
    db: u32,
    slots: &[Slot],
) -> Result<Vec<u64>, Error> {
    let list = |request: Request, slot: &Slot| {
        let args = [slot.to_string(), SAMPLE_KEYS.to_string()];
        request.with_args("CLUSTER GETKEYSINSLOT", args)
    };
    let request = slots.iter().fold(Request::to(address), list);
    let samples = io.query_in(db, request).await?;
    let samples = Vec::from_iter(samples.iter().map(|it| it.as_items().unwrap_or_default()));
    let measure = |request: Request, key: &Frame| {
        request.with_args("MEMORY USAGE", [key.as_bytes().unwrap_or_default()])
    };
    let request = (samples.concat().iter()).fold(Request::to(address).slow(), measure);
    let sizes = io.query_in(db, request).await?;
    let mut sizes = sizes.iter().map(number);
    let mean = |keys: &&[Frame]| {
        let sum = (sizes.by_ref().take(keys.len())).fold(0, u64::saturating_add);
        sum.checked_div(keys.len() as u64).unwrap_or(0)
    };
    Ok(samples.iter().map(mean).collect())
}

/// Returns the value of an integer reply, or 0 for the null reply about a deleted key.
fn number(reply: &Frame) -> u64 {
    (reply.as_integer().and_then(|it| it.try_into().ok())).unwrap_or(0)
}
