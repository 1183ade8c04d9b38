//! The requests of the load through `etcd-client`.

use crate::Result;

#[derive(Clone)]
pub struct Client(etcd_client::KvClient);

impl Client {
    pub async fn connect(endpoint: &str) -> Result<Self> {
        Ok(Self(etcd_client::Client::connect([endpoint], None).await?.kv_client()))
    }

    pub async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.0.put(key, value, None).await?;
        Ok(())
    }

    pub async fn value_len(&mut self, key: &str) -> Result<Option<usize>> {
        Ok(self.0.get(key, None).await?.kvs().first().map(|kv| kv.value().len()))
    }
}
