// contender NAME ENDPOINTS opens one session, waits for a mutex and for an election, and holds both until SIGUSR1.
// It prints what happens to it, and the leaders that it observes. It retries nothing: any error ends it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const sessionTTLSeconds = 30

func main() {
	name, endpoints := os.Args[1], strings.Split(os.Args[2], ",")
	ctx := context.Background()
	release := make(chan os.Signal, 1)
	signal.Notify(release, syscall.SIGUSR1)

	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	check("connect", err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(sessionTTLSeconds))
	check("open a session", err)
	mutex := concurrency.NewMutex(session, "/queues/mutex")
	election := concurrency.NewElection(session, "/queues/election")

	go func() {
		for leader := range election.Observe(ctx) {
			fmt.Printf("observed %s\n", leader.Kvs[0].Value)
		}
		log.Fatal("the observation has ended")
	}()
	go func() {
		<-session.Done()
		log.Fatal("the session has ended")
	}()

	var waiting sync.WaitGroup
	waiting.Add(2)
	go func() {
		defer waiting.Done()
		check("lock", mutex.Lock(ctx))
		fmt.Println("locked")
	}()
	go func() {
		defer waiting.Done()
		check("campaign", election.Campaign(ctx, name))
		fmt.Println("elected")
	}()
	waiting.Wait()

	<-release
	// Both writes compare the revision at which the contender's key was created.
	guarded, err := client.Txn(ctx).If(mutex.IsOwner()).Then(clientv3.OpPut("/guarded", name)).Commit()
	check("write under the mutex", err)
	if !guarded.Succeeded {
		log.Fatal("the mutex was lost")
	}
	check("proclaim", election.Proclaim(ctx, name+"-leaving"))
	check("unlock", mutex.Unlock(ctx))
	check("resign", election.Resign(ctx))
	fmt.Println("released")
	select {}
}

func check(action string, err error) {
	if err != nil {
		log.Fatalf("cannot %s: %v", action, err)
	}
}
