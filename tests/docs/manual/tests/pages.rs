//! Each module has the Rust blocks of one page, and calls their functions. One that no test calls is dead code.

#![deny(dead_code)]

mod connect {
    include!(concat!(env!("OUT_DIR"), "/connect.rs"));

    #[tokio::test]
    async fn remote_handle_works_as_documented() -> Result<(), Box<dyn std::error::Error>> {
        let member = Store::builder(quorate_store::NodeConfig::in_memory("n1")).serve("127.0.0.1:0").start().await?;
        let remote = connect(member.api_urls(), "secret").await?;
        remote.put("worker", remote.name()).await?;
        assert_eq!(member.get("worker").await?.ok_or("no worker")?.value, "worker-7");
        assert!(matches!(remote.set_quota(1 << 30).await, Err(Error::Rejected(_))));
        assert!(remote.status().nodes.is_empty() && remote.health().ready.is_err());
        Ok(member.stop().await?)
    }
}

mod embedded_store {
    include!(concat!(env!("OUT_DIR"), "/embedded-store.rs"));

    #[tokio::test]
    async fn functions_work_as_documented() -> Result<(), Box<dyn std::error::Error>> {
        let store = start(NodeConfig::in_memory("n1"), "127.0.0.1:0").await?;
        read_and_write(&store).await?;
        watch(&store).await?;
        Ok(store.stop().await?)
    }
}

mod recipes {
    include!(concat!(env!("OUT_DIR"), "/recipes.rs"));

    fn builder() -> quorate_store::Builder {
        Store::builder(quorate_store::NodeConfig::in_memory("n1"))
    }

    #[tokio::test]
    async fn recipes_work_on_an_embedded_handle() -> Result<(), Box<dyn std::error::Error>> {
        follow_recipes(builder().start().await?).await
    }

    #[tokio::test]
    async fn recipes_work_on_a_remote_handle() -> Result<(), Box<dyn std::error::Error>> {
        let member = builder().serve("127.0.0.1:0").start().await?;
        follow_recipes(Store::connect(member.api_urls()).name("n1").await?).await
    }

    async fn follow_recipes(store: Store) -> Result<(), Box<dyn std::error::Error>> {
        publish_report(&store).await?;
        lead(&store, "db1:5432").await?;
        assert_eq!(store.list("").await?.entries.len(), 1, "only the report is left");
        cache(&store).await?;

        store.put("users/ada", r#"{"visits":1,"newer":true}"#).await?;
        count_visit(&store).await?;
        let user = store.get("users/ada").await?.ok_or("no user")?;
        assert_eq!(user.value, r#"{"visits":2,"email":null,"newer":true}"#);

        let mut services = store.watch_prefix("services/").await?;
        tokio::select! {
            registered = services.next_event() => assert_eq!(registered?.key(), "services/web/n1"),
            ended = register(&store, "web1:80") => panic!("{ended:?}"),
        }
        Ok(())
    }
}

mod state_machine {
    include!(concat!(env!("OUT_DIR"), "/state-machine.rs"));

    #[test]
    fn first_program_and_configurations_work() -> Result<()> {
        assert_eq!(configs().map(|config| config.join.len()), [0, 1]);
        main()
    }

    #[test]
    fn repeated_command_is_recognized() {
        let mut rows = std::collections::BTreeMap::new();
        let mut state = State::new(&mut rows);
        assert_eq!([1, 1, 2].map(|number| is_new(&mut state, "client", number)), [true, false, true]);
    }

    #[tokio::test]
    async fn cluster_is_operated_as_documented() -> Result<()> {
        let old = Node::start(NodeConfig::in_memory("old").listen("127.0.0.1:0"), Counter).await?;
        old.write(&7).await?;
        report(&old).await?;
        assert!(apply_lag(&old) <= old.metrics().committed_index);

        let mut waiting = NodeConfig::in_memory("new");
        waiting.initial_state = quorate::InitialState::Existing;
        let new = Node::start(waiting, Counter).await?;
        replace(&old, "old", "new", &new.peer_addr()).await?;
        assert!(old.stopped().await.is_err());

        let dir = tempfile::tempdir()?;
        let config = NodeConfig::durable("restored", dir.path().join("data"));
        copy(&new, &config).await?;
        let restored = Node::start(config, DoublingCounter).await?;
        while restored.machine_version() < 1 {
            restored.write(&0).await?;
        }
        assert_eq!(restored.write(&1).await?, 9);
        restored.stop().await?;
        Ok(())
    }
}
