//! The crate `etcd-client` against the servers in `ETCD_ENDPOINTS`. It uses the services `Lock` and `Election`.

use std::time::UNIX_EPOCH;

use etcd_client::*;

type Outcome<T = ()> = Result<T, Error>;

/// A client, and a name that no other test or run uses.
async fn connect(test: &str) -> Outcome<(Client, String)> {
    let endpoints = std::env::var("ETCD_ENDPOINTS").expect("ETCD_ENDPOINTS");
    let client = Client::connect(endpoints.split(',').collect::<Vec<_>>(), None).await?;
    Ok((client, format!("rust/{test}/{}", UNIX_EPOCH.elapsed().unwrap().as_nanos())))
}

async fn watch_from_start(client: &mut Client, prefix: &str) -> Outcome<WatchStream> {
    client.watch(prefix, Some(WatchOptions::new().with_prefix().with_prev_key().with_start_revision(1))).await
}

async fn events(stream: &mut WatchStream, count: usize) -> Outcome<Vec<Event>> {
    let mut events = Vec::new();
    while events.len() < count {
        events.extend_from_slice(stream.message().await?.unwrap().events());
    }
    assert_eq!(events.len(), count);
    Ok(events)
}

#[tokio::test]
async fn a_key_has_versions_and_old_revisions() -> Outcome {
    let (mut client, key) = connect("kv").await?;
    let created = client.put(&*key, "1", None).await?.header().unwrap().revision();
    let changed = client.put(&*key, "2", Some(PutOptions::new().with_prev_key())).await?;
    assert_eq!(changed.prev_key().unwrap().value(), b"1");
    let read = client.get(&*key, None).await?;
    assert_eq!((read.kvs()[0].create_revision(), read.kvs()[0].version()), (created, 2));
    assert_eq!(client.delete(&*key, None).await?.deleted(), 1);
    assert_eq!(
        client.get(&*key, Some(GetOptions::new().with_revision(created))).await?.kvs()[0].value(),
        b"1"
    );
    Ok(())
}

#[tokio::test]
async fn a_watch_sees_a_transaction_as_one_revision() -> Outcome {
    let (mut client, prefix) = connect("txn").await?;
    let mut stream = watch_from_start(&mut client, &prefix).await?;
    let [a, b] = ["a", "b"].map(|name| format!("{prefix}/{name}"));
    let txn = Txn::new()
        .when([Compare::version(&*a, CompareOp::Equal, 0)])
        .and_then([TxnOp::put(&*a, "1", None), TxnOp::put(&*b, "2", None)])
        .or_else([TxnOp::delete(prefix, Some(DeleteOptions::new().with_prefix()))]);
    for (succeeded, kind) in [(true, EventType::Put), (false, EventType::Delete)] {
        let answer = client.txn(txn.clone()).await?;
        assert_eq!(answer.succeeded(), succeeded);
        for (event, key) in events(&mut stream, 2).await?.iter().zip([&a, &b]) {
            assert_eq!((event.event_type(), event.prev_kv().is_none()), (kind, succeeded));
            assert_eq!(event.kv().unwrap().key_str()?, key);
            assert_eq!(event.kv().unwrap().mod_revision(), answer.header().unwrap().revision());
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_lease_is_renewed_and_revoked_with_its_keys() -> Outcome {
    let (mut client, key) = connect("lease").await?;
    let lease = client.lease_grant(60, None).await?.id();
    client.put(&*key, "", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut answers) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    assert_eq!(answers.message().await?.unwrap().ttl(), 60);
    let left = client.lease_time_to_live(lease, Some(LeaseTimeToLiveOptions::new().with_keys())).await?;
    assert_eq!(left.keys(), [key.as_bytes()]);
    assert!(client.leases().await?.leases().iter().any(|listed| listed.id() == lease));
    client.lease_revoke(lease).await?;
    assert_eq!(client.get(key, None).await?.count(), 0);
    assert!(client.lease_keep_alive(lease).await.is_err());
    Ok(())
}

#[tokio::test]
async fn a_lock_lets_one_client_count_at_a_time() -> Outcome {
    let (mut client, name) = connect("lock").await?;
    client.put(&*name, "", None).await?;
    let count = async |mut client: Client| {
        let lease = client.lease_grant(60, None).await?.id();
        for _ in 0..10 {
            let lock = client.lock(&*name, Some(LockOptions::new().with_lease(lease))).await?;
            let read = client.get(&*name, None).await?;
            client.put(&*name, [read.kvs()[0].value(), b"+"].concat(), None).await?;
            client.unlock(lock.key()).await?;
        }
        Outcome::Ok(())
    };
    tokio::try_join!(count(client.clone()), count(client.clone()), count(client.clone()))?;
    assert_eq!(client.get(name, None).await?.kvs()[0].value().len(), 30);
    Ok(())
}

#[tokio::test]
async fn the_next_candidate_leads_after_a_resignation() -> Outcome {
    let (mut client, name) = connect("election").await?;
    let [first, second] =
        [client.lease_grant(60, None).await?.id(), client.lease_grant(60, None).await?.id()];
    let leader = client.campaign(&*name, "first", first).await?.take_leader().unwrap();
    let mut observed = client.observe(&*name).await?;
    assert_eq!(observed.message().await?.unwrap().kv().unwrap().value(), b"first");
    let (mut rival, election) = (client.clone(), name.clone());
    let campaign = tokio::spawn(async move { rival.campaign(election, "second", second).await });
    events(&mut watch_from_start(&mut client, &name).await?, 2).await?;

    let as_first = Some(ProclaimOptions::new().with_leader(leader.clone()));
    client.proclaim("still first", as_first.clone()).await?;
    assert_eq!(observed.message().await?.unwrap().kv().unwrap().value(), b"still first");
    assert!(!campaign.is_finished());
    client.resign(Some(ResignOptions::new().with_leader(leader))).await?;
    assert_eq!(campaign.await.unwrap()?.leader().unwrap().lease(), second);
    assert_eq!(observed.message().await?.unwrap().kv().unwrap().value(), b"second");
    assert!(client.proclaim("late", as_first).await.unwrap_err().to_string().contains("not leader"));
    assert_eq!(client.leader(name).await?.kv().unwrap().value(), b"second");
    Ok(())
}
