// Package clients tries clientv3 and its package concurrency against the servers in ETCD_ENDPOINTS.
package clients

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	v3 "go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

var ctx = v3.WithRequireLeader(context.Background())

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// connect gives a client, and a prefix that no other test or run uses.
func connect(t *testing.T) (*v3.Client, string) {
	t.Parallel()
	client := must(v3.New(v3.Config{Endpoints: strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")}))
	t.Cleanup(func() { client.Close() })
	return client, fmt.Sprintf("go/%s/%d/", t.Name(), time.Now().UnixNano())
}

func events(t *testing.T, watch v3.WatchChan, count int) (all []*v3.Event) {
	t.Helper()
	for len(all) < count {
		answer, isOpen := <-watch
		equal(t, answer.Err(), nil)
		equal(t, isOpen, true)
		all = append(all, answer.Events...)
	}
	equal(t, len(all), count)
	return all
}

// contend runs work ten times in each of four goroutines.
func contend(t *testing.T, work func() error) {
	t.Helper()
	ended := make(chan error, 4)
	for i := 0; i < cap(ended); i++ {
		go func() {
			var err error
			for round := 0; round < 10 && err == nil; round++ {
				err = work()
			}
			ended <- err
		}()
	}
	for i := 0; i < cap(ended); i++ {
		equal(t, <-ended, nil)
	}
}

func add(number string, more int) string {
	return strconv.Itoa(must(strconv.Atoi(number)) + more)
}

func value(client *v3.Client, key string) string {
	return string(must(client.Get(ctx, key)).Kvs[0].Value)
}

func TestSyncedEndpointsServe(t *testing.T) {
	client, key := connect(t)
	equal(t, client.Sync(ctx), nil)
	must(client.Put(ctx, key, "1"))
	for _, endpoint := range client.Endpoints() {
		member := must(v3.NewFromURL(endpoint))
		defer member.Close()
		equal(t, value(member, key), "1")
	}
}

func TestErrorsAreRecognised(t *testing.T) {
	client, key := connect(t)
	_, err := client.Get(ctx, key, v3.WithRev(1<<60))
	equal(t, err, rpctypes.ErrFutureRev)
	_, err = client.Put(ctx, key, "", v3.WithLease(77))
	equal(t, err, rpctypes.ErrLeaseNotFound)
	_, err = client.KeepAliveOnce(ctx, 77)
	equal(t, err, rpctypes.ErrLeaseNotFound)
	_, err = client.Txn(ctx).Then(v3.OpPut(key, ""), v3.OpDelete(key)).Commit()
	equal(t, err, rpctypes.ErrDuplicateKey)
}

func TestASessionOutlivesALongerLeaseThatNobodyRenews(t *testing.T) {
	client, prefix := connect(t)
	session := must(concurrency.NewSession(client, concurrency.WithTTL(5)))
	must(client.Put(ctx, prefix+"kept", "1", v3.WithLease(session.Lease())))
	lease := v3.WithLease(must(client.Grant(ctx, 7)).ID)
	put := must(client.Txn(ctx).Then(v3.OpPut(prefix+"a", "", lease), v3.OpPut(prefix+"b", "", lease)).Commit())
	watch := client.Watch(ctx, prefix, v3.WithPrefix(), v3.WithRev(put.Header.Revision+1))
	expired := events(t, watch, 2)
	equal(t, expired[0].Type, v3.EventTypeDelete)
	equal(t, expired[0].Kv.ModRevision, expired[1].Kv.ModRevision)
	equal(t, value(client, prefix+"kept"), "1")
	equal(t, session.Close(), nil)
	equal(t, string(events(t, watch, 1)[0].Kv.Key), prefix+"kept")
}

func TestAMutexLetsOneSessionCountAtATime(t *testing.T) {
	client, key := connect(t)
	must(client.Put(ctx, key, "0"))
	contend(t, func() error {
		session := must(concurrency.NewSession(client))
		defer session.Close()
		mutex := concurrency.NewMutex(session, key+"lock")
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		must(client.Txn(ctx).If(mutex.IsOwner()).Then(v3.OpPut(key, add(value(client, key), 1))).Commit())
		return mutex.Unlock(ctx)
	})
	equal(t, value(client, key), "40")
}

func TestTheNextCandidateLeadsWhenASessionEnds(t *testing.T) {
	client, name := connect(t)
	session := must(concurrency.NewSession(client))
	first := concurrency.NewElection(session, name)
	second := concurrency.NewElection(must(concurrency.NewSession(client)), name)
	equal(t, first.Campaign(ctx, "first"), nil)
	observed := second.Observe(ctx)
	equal(t, string((<-observed).Kvs[0].Value), "first")
	won := make(chan error, 1)
	go func() { won <- second.Campaign(ctx, "second") }()
	events(t, client.Watch(ctx, name, v3.WithPrefix(), v3.WithRev(first.Rev()+1)), 1)

	equal(t, first.Proclaim(ctx, "still first"), nil)
	equal(t, string((<-observed).Kvs[0].Value), "still first")
	equal(t, len(won), 0)
	equal(t, session.Close(), nil)
	equal(t, <-won, nil)
	equal(t, string((<-observed).Kvs[0].Value), "second")
	equal(t, first.Proclaim(ctx, "late"), concurrency.ErrElectionNotLeader)
}

func TestSTMMovesMoneyAtomically(t *testing.T) {
	client, prefix := connect(t)
	from, to := prefix+"from", prefix+"to"
	for _, isolation := range []concurrency.Isolation{concurrency.SerializableSnapshot, concurrency.RepeatableReads} {
		must(client.Txn(ctx).Then(v3.OpPut(from, "0"), v3.OpPut(to, "0")).Commit())
		contend(t, func() error {
			_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
				stm.Put(from, add(stm.Get(from), -1))
				stm.Put(to, add(stm.Get(to), 1))
				return nil
			}, concurrency.WithIsolation(isolation))
			both := must(client.Get(ctx, prefix, v3.WithPrefix())).Kvs
			if err == nil && string(both[0].Value) != "-"+string(both[1].Value) {
				return fmt.Errorf("half a transfer shows: %v", both)
			}
			return err
		})
		equal(t, value(client, to), "40")
	}
}

// The calls of Kubernetes' API server: writes on the condition of a mod revision, a list in pages, a watch from there.
func TestKubernetesListsThenWatches(t *testing.T) {
	client, prefix := connect(t)
	ifAt := func(revision int64, write v3.Op) *v3.TxnResponse {
		key := string(write.KeyBytes())
		unchanged := v3.Compare(v3.ModRevision(key), "=", revision)
		return must(client.Txn(ctx).If(unchanged).Then(write).Else(v3.OpGet(key)).Commit())
	}
	for _, name := range []string{"a", "b", "c"} {
		equal(t, ifAt(0, v3.OpPut(prefix+name, "0")).Succeeded, true)
	}
	page := must(client.Get(ctx, prefix, v3.WithPrefix(), v3.WithLimit(2)))
	equal(t, []any{len(page.Kvs), page.More, page.Count}, []any{2, true, int64(3)})
	listed, key := page.Header.Revision, prefix+"c"

	contend(t, func() error {
		for answer := ifAt(0, v3.OpPut(key, "")); !answer.Succeeded; {
			current := answer.Responses[0].GetResponseRange().Kvs[0]
			answer = ifAt(current.ModRevision, v3.OpPut(key, add(string(current.Value), 1)))
		}
		return nil
	})
	page = must(client.Get(ctx, prefix+"b\x00", v3.WithRange(v3.GetPrefixRangeEnd(prefix)), v3.WithRev(listed)))
	equal(t, []any{string(page.Kvs[0].Value), page.More}, []any{"0", false})

	watch := client.Watch(ctx, prefix, v3.WithPrefix(), v3.WithRev(listed+1), v3.WithPrevKV())
	previous := page.Kvs[0]
	for _, event := range events(t, watch, 40) {
		equal(t, event.IsModify(), true)
		equal(t, event.PrevKv, previous)
		equal(t, string(event.Kv.Value), add(string(previous.Value), 1))
		previous = event.Kv
	}
	equal(t, ifAt(page.Kvs[0].ModRevision, v3.OpDelete(key)).Succeeded, false)
	deleted := ifAt(previous.ModRevision, v3.OpDelete(key))
	equal(t, events(t, watch, 1)[0].PrevKv, previous)
	equal(t, client.RequestProgress(ctx), nil)
	progress := <-watch
	equal(t, progress.IsProgressNotify() && progress.Header.Revision >= deleted.Header.Revision, true)
}

// API servers agree on who compacts by the version of one key.
func TestKubernetesElectsACompactor(t *testing.T) {
	client, key := connect(t)
	for version := int64(0); version < 3; version++ {
		claim := func() *v3.TxnResponse {
			unclaimed := v3.Compare(v3.Version(key), "=", version)
			return must(client.Txn(ctx).If(unclaimed).Then(v3.OpPut(key, "")).Else(v3.OpGet(key)).Commit())
		}
		equal(t, claim().Succeeded, true)
		equal(t, claim().Responses[0].GetResponseRange().Kvs[0].Version, version+1)
	}
}
