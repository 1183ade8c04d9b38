# shellcheck shell=bash
# lock, elect

test_lock() {
    start_ctl holder lock door --ttl 60
    expect_soon "lock" "door/$hex" cat holder.log
    start_ctl waiter lock door --ttl 60 -- printenv ETCD_LOCK_KEY
    expect_soon "lock, a second one queues" 2 json .count get door/ --prefix
    expect "lock, the second one waits" "" cat waiter.log
    stop holder TERM
    expect_soon "lock, the second one runs its command" "door/$hex" cat waiter.log
    expect_soon "lock, released" "" ctl get door/ --prefix

    start_ctl killed lock door --ttl 3
    expect_soon "lock --ttl" "door/$hex" cat killed.log
    stop killed
    expect "lock, the holder is killed" inside ctl lock door echo inside
}

test_elect() {
    start_ctl ann elect chair ann
    expect_soon "elect" "chair/$hex ann" cat ann.log
    start_ctl listener elect --listen chair
    expect_soon "elect --listen" "chair/$hex ann" cat listener.log
    start_ctl bob elect chair bob
    expect_soon "elect, a second one queues" 2 json .count get chair/ --prefix
    expect "elect, the second one waits" "" cat bob.log
    stop ann TERM
    expect_soon "elect, the first one resigns" "chair/$hex bob" cat bob.log
    expect_soon "elect --listen, a change" "chair/$hex ann chair/$hex bob" cat listener.log
    stop listener && stop bob TERM
}
