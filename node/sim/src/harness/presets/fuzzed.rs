//! Runs whose setup and schedule come from the input of a fuzzer.

use super::*;

impl CombinedRun {
    /// Runs the preset that the first byte of `input` names, which is the combined run by default.
    ///
    /// The next two bytes are the seed of the network and the clients. The rest selects the setup,
    /// and then the incidents, of which a short input has fewer.
    #[doc(hidden)]
    #[must_use]
    pub fn run_bytes(input: &[u8]) -> Outcome {
        let draw = &mut Draw::from_bytes(input);
        let (preset, seed) = (draw.below(256) as u8, draw.below(1 << 16).into());
        let plan = match preset {
            b'b' => (RecommendedRun::from_seed(seed).with_broken_machine()).draw_plan(draw),
            b'd' => DiskFaultRun::from_seed(seed).draw_plan(draw),
            b'g' => MigrationRun::from_seed(seed).draw_plan(draw),
            b'm' => ManagedRun::from_seed(seed).draw_plan(draw),
            b'o' => OperatorRun::from_seed(seed).draw_plan(draw),
            b'p' => ProxyRun::from_seed(seed).draw_plan(draw),
            b'r' => RecommendedRun::from_seed(seed).draw_plan(draw),
            b's' => SyncRun::from_seed(seed).draw_plan(draw),
            b'v' => VoterRun::from_seed(seed).draw_plan(draw),
            _ => Self::from_seed(seed).draw_plan(draw),
        };
        plan.execute().outcome
    }
}
