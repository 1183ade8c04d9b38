//! A trial for a state machine whose commands and responses have types.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_core::typed::{self, State, StateMachine, decode, encode};
use quorate_core::{Context, StateRef};

use super::{Trial, TrialOp};
use crate::SplitMix;
use crate::cost::Costs;

/// This many of 1000 operations are reads.
const READS_PER_MILLE: u32 = 250;

type CommandOf<T> = <<T as TypedTrial>::Machine as StateMachine>::Command;
type ResponseOf<T> = <<T as TypedTrial>::Machine as StateMachine>::Response;

/// A typed machine, the operations that clients ask for, and a simple model that does the same. [`Typed`] makes a [`Trial`] of
/// it.
pub trait TypedTrial: Send + Sync + 'static {
    /// The machine under test.
    type Machine: StateMachine<Command: Debug, Response: Debug>;
    /// The state of the model; it begins as the default.
    type Model: Default;

    /// The machine of a process that starts. Every process gets its own.
    fn machine(&self) -> Self::Machine;

    /// Draws what a client asks for next.
    fn draw(&self, rng: &mut SplitMix) -> CommandOf<Self>;

    /// Executes a command on the model and returns the right response.
    fn expect(&self, context: &Context, model: &mut Self::Model, command: CommandOf<Self>) -> ResponseOf<Self>;

    /// Does on the model what [`StateMachine::on_deadline`] does.
    fn expect_deadline(&self, context: &Context, model: &mut Self::Model) {
        let _ = (context, model);
    }

    /// What a reader sees of the state, in words.
    fn read(&self, state: &State<'_>) -> String {
        let _ = state;
        String::new()
    }

    /// What a reader has to see, in words.
    fn expect_read(&self, model: &Self::Model) -> String {
        let _ = model;
        String::new()
    }

    /// The price of work, and its limits.
    fn costs(&self) -> Costs {
        Costs::default()
    }
}

/// Makes a [`Trial`], whose commands are bytes, of a [`TypedTrial`]: for [`check`](super::check).
#[derive(Clone, Copy, Debug, Default)]
pub struct Typed<T>(pub T);

/// A value in words, or why its bytes could not be read: both are compared as text.
fn describe<V: Debug>(value: Result<V, String>) -> String {
    value.map_or_else(|why| format!("bytes of another type: {why}"), |value| format!("{value:?}"))
}

impl<T: TypedTrial> Trial for Typed<T> {
    type Machine = typed::Typed<T::Machine>;
    type Query = ();
    type Answer = String;
    type State = T::Model;

    fn machine(&self) -> Self::Machine {
        typed::Typed(self.0.machine())
    }

    fn draw(&self, rng: &mut SplitMix) -> TrialOp<()> {
        if rng.chance(READS_PER_MILLE) {
            return TrialOp::Read(());
        }
        TrialOp::Write(encode(&self.0.draw(rng)).unwrap_or_else(|why| panic!("a command cannot be written: {why}")))
    }

    fn query(&self, state: &dyn StateRef, (): &()) -> String {
        typed::query(state, |state| self.0.read(state)).unwrap_or_else(|why| why)
    }

    fn expect_write(&self, context: &Context, model: &mut T::Model, command: &Bytes) -> Bytes {
        let response = decode(command).and_then(|command| encode(&self.0.expect(context, model, command)));
        response.unwrap_or_else(|why| panic!("the model: {why}"))
    }

    fn expect_deadline(&self, context: &Context, model: &mut T::Model) {
        self.0.expect_deadline(context, model);
    }

    fn expect_read(&self, model: &T::Model, (): &()) -> String {
        self.0.expect_read(model)
    }

    fn costs(&self) -> Costs {
        self.0.costs()
    }

    fn command_in_words(command: &Bytes) -> String {
        describe(decode::<CommandOf<T>>(command))
    }

    fn response_in_words(response: &Bytes) -> String {
        describe(decode::<ResponseOf<T>>(response))
    }
}
