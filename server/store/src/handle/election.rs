//! The winner of an election, as others see it.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};

use super::Store;
use super::entry::Entry;
use super::error::{Error, Result};
use super::queue::Queue;
use super::range::Range;
use super::time::RETRY_DELAY;
use crate::runtime;

struct ElectionObserver {
    store: Store,
    queue: Queue,
    /// The last revision that was read, and its winner. `None` continues at the current revision.
    position: Option<(u64, Option<Entry>)>,
    reported: Option<Entry>,
}

impl Store {
    /// The entry of the current winner of an election, with its value. Its `create_revision` is the fencing token.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert_eq!(store.elected("primary").await?, None);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn elected(&self, name: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        let (_, winner) = Queue::of_election(name)?.winner(self, None).await?;
        Ok(winner)
    }

    /// The current winner of an election, and then each new winner or value. A time without a winner is not reported,
    /// nor are winners that came and went while the cluster was unreachable. The stream ends after an error, which is
    /// not [transient](Error::is_transient).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// use futures_util::TryStreamExt;
    ///
    /// let mut winners = store.observe("primary");
    /// let _leadership = store.campaign("primary", "10.0.0.1:80", Duration::from_secs(10)).await?;
    /// assert_eq!(winners.try_next().await?.ok_or("it has ended")?.value, "10.0.0.1:80");
    /// # Ok(()) }
    /// ```
    pub fn observe(&self, name: impl AsRef<[u8]>) -> BoxStream<'static, Result<Entry>> {
        let queue = match Queue::of_election(name) {
            Ok(queue) => queue,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let observer = ElectionObserver { store: self.clone(), queue, position: None, reported: None };
        stream::try_unfold(observer, |mut observer| async move { Ok(Some((observer.next().await?, observer))) }).boxed()
    }
}

impl ElectionObserver {
    async fn next(&mut self) -> Result<Entry> {
        loop {
            match self.advance().await {
                Ok(Some(winner)) if Some(&winner) != self.reported.as_ref() => {
                    self.reported = Some(winner.clone());
                    return Ok(winner);
                }
                Ok(_) => {}
                Err(error) if error.is_transient() || matches!(error, Error::Compacted { .. }) => {
                    runtime::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the winner at the next revision that can have changed it.
    async fn advance(&mut self) -> Result<Option<Entry>> {
        let mut revision = None;
        if let Some((after, winner)) = self.position.take() {
            let range = winner.map_or_else(|| self.queue.range(), |winner| Range::key(winner.key));
            revision = Some(self.store.watch_range(&range, after).next_event().await?.revision());
        }
        let (current, winner) = self.queue.winner(&self.store, revision).await?;
        self.position = Some((revision.unwrap_or(current), winner.clone()));
        Ok(winner)
    }
}
