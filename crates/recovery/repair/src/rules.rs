//! The decisions, as functions of reports. Only [`recreate`] touches a disk.
//!
//! - **After a loss of quorum**, [`plan`] chooses the survivor, [`recreate`] makes it a cluster,
//!   [`fence`] stops the old one, and [`loss`] counts the writes that only old members have.
//!   [`force`] is etcd's way to continue.
//! - **A restore** gives its members the IDs of [`restored`].
//! - **A member** decides whether it may serve by [`founding`], [`rivals`] and [`outdated`], from a
//!   [`survey`] of the others. If it may not, it gives [`advice`]. It drops the Raft messages of
//!   most [`strangers`].
//! - **A [`leader`]** changes the membership by [`admission`], which includes [`healing`] and
//!   [`rejoin`], and by [`resize`]. If it may not, it names the [`obstacle`].

pub mod admission;
pub mod advice;
pub mod fence;
pub mod force;
pub mod founding;
pub mod healing;
pub mod leader;
pub mod loss;
pub mod obstacle;
pub mod outdated;
pub mod plan;
pub mod recreate;
pub mod rejoin;
pub mod resize;
pub mod restored;
pub mod rivals;
pub mod strangers;
pub mod survey;
