// Contend counts under a mutex and watches all keys of the servers in ETCD_ENDPOINTS, until its standard input ends.
//
// It prints a line of JSON for each event and each acknowledged count, and fails if the mutex is held twice or a
// watch ends. tests/e2e/patroni_failover.py kills servers meanwhile, and compares the lines with the ledger.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	v3 "go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

const (
	contenders = 4
	counterKey = "contend/counter"
	endKey     = "contend/end"
	patience   = 30 * time.Second
)

var (
	isHeld atomic.Bool
	isOver atomic.Bool
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(endpoints string) *v3.Client {
	return must(v3.NewFromURLs(strings.Split(endpoints, ",")))
}

func report(line map[string]any) {
	fmt.Printf("%s\n", must(json.Marshal(line)))
}

// watch leaves reconnecting and resuming to clientv3.
func watch(endpoints string) {
	for answer := range connect(endpoints).Watch(context.Background(), "", v3.WithPrefix(), v3.WithRev(1)) {
		for _, event := range must(answer.Events, answer.Err()) {
			op, key := strings.ToLower(event.Type.String()), string(event.Kv.Key)
			report(map[string]any{"watcher": endpoints, "event": []string{op, key, string(event.Kv.Value)}})
			if key == endKey {
				return
			}
		}
	}
	log.Fatalf("the watch of %s has ended", endpoints)
}

// increment reads and then writes the counter; only the mutex keeps others from coming in between.
func increment(ctx context.Context, client *v3.Client, mutex *concurrency.Mutex) error {
	if isHeld.Swap(true) {
		log.Fatal("the mutex is held twice")
	}
	defer isHeld.Store(false)
	read, err := client.Get(ctx, counterKey)
	if err != nil {
		return err
	}
	// The mutex is held most of the time, so that most kills meet a holder.
	time.Sleep(20 * time.Millisecond)
	count := must(strconv.Atoi(string(read.Kvs[0].Value))) + 1
	written, err := client.Txn(ctx).If(mutex.IsOwner()).Then(v3.OpPut(counterKey, strconv.Itoa(count))).Commit()
	if err != nil {
		return err
	}
	if !written.Succeeded {
		log.Fatal("a session that is kept alive has lost the mutex")
	}
	report(map[string]any{"counted": count})
	return nil
}

func takeTurn(session *concurrency.Session) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	mutex := concurrency.NewMutex(session, "contend/lock")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	if err := increment(ctx, session.Client(), mutex); err != nil {
		return err
	}
	return mutex.Unlock(ctx)
}

// contend begins a new session after an error, because a write of the old one may still happen.
func contend(endpoints string) {
	client := connect(endpoints)
	for !isOver.Load() {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
		for err == nil && !isOver.Load() {
			err = takeTurn(session)
		}
		if err != nil {
			report(map[string]any{"error": err.Error()})
		}
		if session != nil {
			// If the revocation fails, the lease expires.
			_ = session.Close()
		}
	}
}

func start(group *sync.WaitGroup, work func(string), endpoints string) {
	group.Add(1)
	go func() {
		defer group.Done()
		work(endpoints)
	}()
}

func main() {
	all := os.Getenv("ETCD_ENDPOINTS")
	must(connect(all).Put(context.Background(), counterKey, "0"))
	var watching, contending sync.WaitGroup
	// One watcher waits for each server to come back, and one moves on to another server.
	for _, endpoints := range append(strings.Split(all, ","), all) {
		start(&watching, watch, endpoints)
	}
	for i := 0; i < contenders; i++ {
		start(&contending, contend, all)
	}
	must(io.ReadAll(os.Stdin))
	isOver.Store(true)
	contending.Wait()
	must(connect(all).Put(context.Background(), endKey, ""))
	watching.Wait()
}
