//! Questions to all members.

use std::future::{pending, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate::inside::NoAnswer;
use quorate::{Node, NodeConfig};
use quorate_core::wire::{ANSWER_BYTES_MAX, QUESTION_BYTES_MAX};

use crate::common::{Pairs, run};

const WITHIN: Duration = Duration::from_secs(5);

#[test]
fn every_member_answers_a_question_or_is_said_not_to() {
    run(async {
        let mut nodes = Vec::new();
        for config in NodeConfig::local_cluster(3).unwrap() {
            let node = Node::start(config, Pairs).await.unwrap();
            let name = node.name().to_owned();
            node.answer_questions("echo", move |body| ready(Ok([name.as_bytes(), &body].concat().into())));
            node.answer_questions("long", |_| ready(Ok(vec![0; ANSWER_BYTES_MAX + 1].into())));
            node.answer_questions("never", |_| pending());
            nodes.push(node);
        }
        for node in &nodes {
            node.ready().await.unwrap();
        }
        let echo = |node: &Node| (node.node_id(), Ok(Bytes::from(format!("{}?", node.name()))));
        assert_eq!(nodes[0].ask_members("echo", "?".into(), WITHIN).await, nodes.iter().map(echo).collect());

        let long = Bytes::from(vec![0; QUESTION_BYTES_MAX + 1]);
        for (topic, body, part) in [
            ("other", Bytes::new(), "does not know"),
            ("long", Bytes::new(), "answer has"),
            ("echo", long, "question has"),
        ] {
            let answers = nodes[0].ask_members(topic, body, WITHIN).await;
            let refused = answers.values().filter(|it| matches!(it, Err(NoAnswer::Refused(why)) if why.contains(part)));
            assert_eq!(refused.count(), 3, "{answers:?}");
        }
        let answers = nodes[0].ask_members("never", Bytes::new(), Duration::from_millis(50)).await;
        assert!(matches!(answers[&nodes[1].node_id()], Err(NoAnswer::Unreachable(_))), "{answers:?}");

        // It needs no quorum.
        for node in &nodes[1..] {
            node.stop().await.unwrap();
        }
        let answers = nodes[0].ask_members("echo", "?".into(), WITHIN).await;
        assert_eq!(answers[&nodes[0].node_id()], echo(&nodes[0]).1);
        assert_eq!(answers.values().filter(|it| matches!(it, Err(NoAnswer::Unreachable(_)))).count(), 2);
    });
}
