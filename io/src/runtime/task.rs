//! Spawning. Executors see one type of task, whatever its future and its result are.

use std::io;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::{BlockingWork, TaskOutput, executor};

/// Why a task has no result.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// It panicked, as the text describes.
    #[error("{0}")]
    Panicked(String),
    /// Its runtime has ended.
    #[error("the task was cancelled")]
    Cancelled,
}

/// The result of a task. Dropping the handle detaches the task.
pub struct JoinHandle<T> {
    task: SpawnedTask,
    output: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.task.poll(cx).map_ok(downcast)
    }
}

enum SpawnedTask {
    Tokio(tokio::task::JoinHandle<TaskOutput>),
    Executor(BoxFuture<'static, Result<TaskOutput, JoinError>>),
}

impl SpawnedTask {
    fn start(task: BoxFuture<'static, TaskOutput>) -> Self {
        match executor() {
            Some(executor) => Self::Executor(executor.spawn(task)),
            None => Self::Tokio(tokio::spawn(task)),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<TaskOutput, JoinError>> {
        match self {
            Self::Executor(task) => task.poll_unpin(cx),
            Self::Tokio(task) => task.poll_unpin(cx).map_err(|error| {
                if error.is_panic() { JoinError::Panicked(error.to_string()) } else { JoinError::Cancelled }
            }),
        }
    }
}

pub(super) fn spawn<T: Send + 'static>(task: BoxFuture<'static, T>) -> JoinHandle<T> {
    let task = task.map(|output| Box::new(output) as TaskOutput);
    JoinHandle { task: SpawnedTask::start(Box::pin(task)), output: PhantomData }
}

/// `work` returns a `T`. It starts at the first poll.
pub(super) async fn spawn_blocking<T: 'static>(work: BlockingWork) -> io::Result<T> {
    start_blocking(work).await.map(downcast)
}

fn start_blocking(work: BlockingWork) -> BoxFuture<'static, io::Result<TaskOutput>> {
    match executor() {
        Some(executor) => executor.spawn_blocking(work),
        None => Box::pin(tokio::task::spawn_blocking(work).map(|result| result.map_err(io::Error::other))),
    }
}

pub(crate) fn downcast<T: 'static>(output: TaskOutput) -> T {
    *output.downcast().expect("an executor returns what the task has returned")
}
