//! The faults that a long run must have seen take effect.

macro_rules! strikes {
    ($($name:ident,)*) => {
        /// The effect of a fault. It is counted where a message is dropped or a write fails, and
        /// not where the fault is drawn, because a drawn fault may have nothing to strike.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Strike {
            $($name,)*
        }

        impl Strike {
            pub const ALL: &[Strike] = &[$(Strike::$name,)*];
        }
    };
}

strikes! {
    // Processes and disks.
    Kill,
    PowerLoss,
    InterruptedWrite,
    FailedDisk,
    FullDisk,
    SlowSync,
    WipedDisk,
    FlippedWal,
    FlippedBackend,

    // The network and time.
    CutLink,
    LostMessage,
    DoubledMessage,
    DegradedLink,
    Pause,
    ClockJump,

    // The life cycle.
    FailedAction,
    LostVolume,
    OldVolume,
    SplitPods,

    // The backup.
    DeniedRequest,
    FailedRequest,
    HungRequest,
    DroppedUpload,
    CorruptObject,
    LostObject,
    WrongDate,
}
