//! The requests of the load through `quorate-store`.

use crate::Result;

#[derive(Clone)]
pub struct Client(quorate_store::Store);

impl Client {
    pub async fn connect(endpoint: &str) -> Result<Self> {
        Ok(Self(quorate_store::Store::connect([endpoint]).await?))
    }

    pub async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.0.put(key, value).await?;
        Ok(())
    }

    pub async fn value_len(&mut self, key: &str) -> Result<Option<usize>> {
        Ok(self.0.get(key).await?.map(|entry| entry.value.len()))
    }
}
