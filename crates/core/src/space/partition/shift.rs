//! How far the times of a shipment move: see [`crate::time_shift`].

use willow_model::bugs::{self, Bug};

use crate::{
    CallId, Feature, RequestId, Space, SpaceNumber, WaiterId,
    access::identity::IdentityNumber,
    command::request::Fingerprint,
    partition_map::ValueHash,
    table::Slot,
    time_shift::{Shift, TimeShift, timeless},
    types::transfer::Shipment,
};

impl Space {
    /// The sender's time stands still while it is paused. So each deadline has as much time left when it arrives as it had then,
    /// and a later shipment never moves less than an earlier one.
    pub(super) fn shift_of(&self, shipment: &Shipment) -> TimeShift {
        let is_complete = self.cx.has(Feature::ShiftedTimes) && !bugs::is_on(Bug::TransferForgetsShift);
        let shift = if is_complete { TimeShift::between } else { TimeShift::legacy };
        shift(shipment.time_ms, self.cx.clock_ms)
    }
}

timeless!(CallId, RequestId, Fingerprint, SpaceNumber, WaiterId, IdentityNumber, ValueHash);

impl<T> Shift for Slot<T> {
    fn shift(&mut self, _: TimeShift) {}
}
