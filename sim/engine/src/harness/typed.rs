//! A trial for a state machine with typed commands and responses.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_core::typed::{self, State, StateMachine, decode, encode};
use quorate_core::{Context, StateRef};

use super::{Trial, TrialOp};
use crate::SplitMix;
use crate::cost::Costs;

/// The share of operations that are reads.
const READS_PER_MILLE: u32 = 250;

type CommandOf<T> = <<T as TypedTrial>::Machine as StateMachine>::Command;
type ResponseOf<T> = <<T as TypedTrial>::Machine as StateMachine>::Response;

/// A typed machine, the clients' commands, and a simple model of it. [`Typed`] adapts it to a [`Trial`].
pub trait TypedTrial: Send + Sync + 'static {
    /// The machine under test.
    type Machine: StateMachine<Command: Debug, Response: Debug>;
    /// The state of the model; it starts as the default.
    type Model: Default;

    /// Creates the machine of a starting process. Every process gets its own.
    fn machine(&self) -> Self::Machine;

    /// Draws a client's next command.
    fn draw(&self, rng: &mut SplitMix) -> CommandOf<Self>;

    /// Executes a command on the model and returns the expected response.
    fn expect(&self, context: &Context, model: &mut Self::Model, command: CommandOf<Self>) -> ResponseOf<Self>;

    /// The model's counterpart of [`StateMachine::on_deadline`].
    fn expect_deadline(&self, context: &Context, model: &mut Self::Model) {
        let _ = (context, model);
    }

    /// What a reader sees of the state, as text.
    fn read(&self, state: &State<'_>) -> String {
        let _ = state;
        String::new()
    }

    /// What a reader must see, as text.
    fn expect_read(&self, model: &Self::Model) -> String {
        let _ = model;
        String::new()
    }

    /// The price of work, and its limits.
    fn costs(&self) -> Costs {
        Costs::default()
    }
}

/// Adapts a [`TypedTrial`] to a [`Trial`], whose commands are bytes, for [`check`](super::check).
#[derive(Clone, Copy, Debug, Default)]
pub struct Typed<T>(pub T);

/// A value as text, or its decoding error: both are compared as text.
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
        TrialOp::Write(encode(&self.0.draw(rng)).unwrap_or_else(|why| panic!("cannot encode a command: {why}")))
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
