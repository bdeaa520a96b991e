//! What every system must do, by its contract.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use handfast_client::{
    lock::system::{Guarantee, NotGranted, NotHeld, Wanted},
    wire::{LockMode, Permits},
};
use handfast_testkit::Flow;
use tokio::time::timeout;

use super::bed::{Bed, System, another, lock};

/// Longer than any answer takes, and much shorter than the TTL: what is free in this time did not
/// become free because a lease ended.
const SOON: Duration = Duration::from_secs(8);
const A_MOMENT: Duration = Duration::from_millis(100);
const SHORT_TTL: Duration = Duration::from_secs(1);

async fn is_held(system: &System, wanted: &Wanted) {
    let result = system.acquire(&another(wanted), Duration::ZERO).await;
    assert!(matches!(result, Err(NotGranted::Held(_))), "{result:?}");
}

async fn is_free(system: &System, wanted: &Wanted) {
    let other = another(wanted);
    let granted = system.acquire(&other, SOON).await.unwrap();
    system.release(&other, &granted.lease).await.unwrap();
}

/// Eight tasks of two clients increment a number, each in two steps.
pub async fn one_holder(bed: &Bed) {
    let clients = [bed.client(), bed.client()];
    let wanted = lock("one_holder");
    let is_inside = Arc::new(AtomicBool::new(false));
    let tokens = Arc::new(Mutex::new(Vec::new()));
    let tasks = (0..8).map(|number| {
        let (client, wanted) = (Arc::clone(&clients[number % 2]), another(&wanted));
        let (is_inside, tokens) = (Arc::clone(&is_inside), Arc::clone(&tokens));
        tokio::spawn(async move {
            let granted = client.acquire(&wanted, Duration::from_secs(30)).await.unwrap();
            assert!(!is_inside.swap(true, SeqCst), "two holders");
            let mut next = tokens.lock().unwrap().clone();
            tokio::task::yield_now().await;
            next.push(granted.token);
            *tokens.lock().unwrap() = next;
            assert!(is_inside.swap(false, SeqCst), "two holders");
            client.release(&wanted, &granted.lease).await.unwrap();
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
    let tokens = tokens.lock().unwrap();
    assert_eq!(tokens.len(), 8);
    match clients[0].guarantee() {
        Guarantee::Fenced => {
            assert!(tokens.is_sorted_by(|a, b| a.is_some() && a < b), "{tokens:?}")
        }
        _ => assert!(tokens.iter().all(Option::is_none), "{tokens:?}"),
    }
}

pub async fn release_wakes_a_waiter(bed: &Bed) {
    let (system, wanted) = (bed.client(), lock("release_wakes_a_waiter"));
    let granted = system.acquire(&wanted, SOON).await.unwrap();
    let other = another(&wanted);
    let mut waiting = system.acquire(&other, SOON);
    assert!(timeout(A_MOMENT, &mut waiting).await.is_err(), "it does not wait");
    system.release(&wanted, &granted.lease).await.unwrap();
    waiting.await.unwrap();
}

/// Neither a second release nor a late renewal touches the next holder.
pub async fn repeated_release(bed: &Bed) {
    let (system, first) = (bed.client(), lock("repeated_release"));
    let old = system.acquire(&first, SOON).await.unwrap();
    system.release(&first, &old.lease).await.unwrap();
    system.release(&first, &old.lease).await.unwrap();
    let second = another(&first);
    let new = system.acquire(&second, SOON).await.unwrap();
    assert_ne!(old.lease, new.lease);
    system.release(&first, &old.lease).await.unwrap();
    let renewal = system.renew(&first, &old.lease).await;
    assert!(matches!(renewal, Err(NotHeld::Ended(_))), "{renewal:?}");
    is_held(&system, &first).await;
    system.renew(&second, &new.lease).await.unwrap();
}

/// The same request gets one lease, sent at the same time or later.
pub async fn repeated_request(bed: &Bed) {
    let (system, wanted) = (bed.client(), lock("repeated_request"));
    let (one, two) = tokio::join!(system.acquire(&wanted, SOON), system.acquire(&wanted, SOON));
    let (one, two) = (one.unwrap(), two.unwrap());
    let three = system.acquire(&wanted, Duration::ZERO).await.unwrap();
    assert_eq!([&two.lease, &three.lease], [&one.lease; 2]);
    assert_eq!([two.token, three.token], [one.token; 2]);
    is_held(&system, &wanted).await;
    system.renew(&wanted, &one.lease).await.unwrap();
    system.release(&wanted, &one.lease).await.unwrap();
    is_free(&system, &wanted).await;
}

/// Nothing is left of a request whose future was dropped while it waited.
pub async fn given_up_wait(bed: &Bed) {
    let (system, wanted) = (bed.client(), lock("given_up_wait"));
    let granted = system.acquire(&wanted, SOON).await.unwrap();
    let other = another(&wanted);
    assert!(timeout(A_MOMENT, system.acquire(&other, SOON * 2)).await.is_err(), "it is held");
    system.release(&wanted, &granted.lease).await.unwrap();
    is_free(&system, &wanted).await;
}

/// A holder is cut off. Its lock becomes free, but not as long as the holder may believe in it, nor
/// before its delay is over. When it is back, it is told, and touches nothing.
pub async fn lost_holder(bed: &Bed) {
    let (lost, relays) = bed.client_through_relays();
    let delay = if bed.delays { SHORT_TTL / 2 } else { Duration::ZERO };
    let wanted = Wanted { ttl: SHORT_TTL, delay, ..lock("lost_holder") };
    let granted = lost.acquire(&wanted, SOON).await.unwrap();
    let sent = Instant::now();
    let lasts = lost.renew(&wanted, &granted.lease).await.unwrap();
    assert!(!lasts.is_zero());
    relays.iter().for_each(|relay| relay.set(Flow::Paused));

    let (system, next) = (bed.client(), Wanted { ttl: SOON * 2, ..another(&wanted) });
    let new = async {
        let new = system.acquire(&next, SOON).await.unwrap();
        let free_after = sent.elapsed();
        assert!(free_after >= lasts + delay, "free after {free_after:?}, but it lasts {lasts:?}");
        new
    };
    let (new, ()) = tokio::join!(new, unrenewed(&system));
    if let (Some(old), Some(new)) = (granted.token, new.token) {
        assert!(old < new, "{old} {new}");
    }

    relays.iter().for_each(|relay| relay.set(Flow::Open));
    let renewal = loop {
        // It may first have to notice that its connections are broken.
        match lost.renew(&wanted, &granted.lease).await {
            Err(NotHeld::Failed(_)) if sent.elapsed() < SOON * 2 => {}
            renewal => break renewal,
        }
    };
    assert!(matches!(renewal, Err(NotHeld::Ended(_))), "{renewal:?}");
    drop(lost.release(&wanted, &granted.lease).await);
    is_held(&system, &wanted).await;
    system.renew(&next, &new.lease).await.unwrap();
}

/// Nobody renews a lease, although its client is alive.
async fn unrenewed(system: &System) {
    let wanted = Wanted { ttl: SHORT_TTL, ..lock("unrenewed") };
    let sent = Instant::now();
    let granted = system.acquire(&wanted, SOON).await.unwrap();
    is_free(system, &wanted).await;
    assert!(sent.elapsed() >= granted.lasts);
    let renewal = system.renew(&wanted, &granted.lease).await;
    assert!(matches!(renewal, Err(NotHeld::Ended(_))), "{renewal:?}");
}

/// Readers hold a lock together, a writer holds it alone.
pub async fn shared(bed: &Bed) {
    let (system, writer) = (bed.client(), lock("shared"));
    let readers = [(); 2].map(|()| Wanted { mode: LockMode::Shared, ..another(&writer) });
    if !bed.shares {
        let result = system.acquire(&readers[0], SOON).await;
        return assert!(matches!(result, Err(NotGranted::Unsupported(_))), "{result:?}");
    }
    let one = system.acquire(&readers[0], SOON).await.unwrap();
    let two = system.acquire(&readers[1], SOON).await.unwrap();
    is_held(&system, &writer).await;
    system.release(&readers[0], &one.lease).await.unwrap();
    is_held(&system, &writer).await;
    system.release(&readers[1], &two.lease).await.unwrap();
    system.acquire(&writer, SOON).await.unwrap();
    is_held(&system, &readers[0]).await;
}

/// What a system cannot do is refused at once, even if the servers are away.
pub async fn unsupported(bed: &Bed) {
    let (system, relays) = bed.client_through_relays();
    relays.iter().for_each(|relay| relay.set(Flow::Paused));
    let wanted = lock("unsupported");
    let permits = LockMode::Permits(Permits { permits: 1, of: 2 });
    for (can, wanted) in [
        (bed.shares, Wanted { mode: LockMode::Shared, ..wanted.clone() }),
        (bed.has_permits, Wanted { mode: permits, ..wanted.clone() }),
        (bed.delays, Wanted { delay: A_MOMENT, ..wanted.clone() }),
    ] {
        if !can {
            let result = timeout(A_MOMENT, system.acquire(&wanted, SOON)).await.unwrap();
            assert!(matches!(result, Err(NotGranted::Unsupported(_))), "{result:?}");
        }
    }
}

/// Servers that are away, or do not answer, are an error that names them.
async fn fails(system: &System, address: &str, wanted: Wanted) {
    match timeout(SOON, system.acquire(&wanted, Duration::ZERO)).await.unwrap() {
        Err(NotGranted::Failed(e)) => assert!(e.to_string().contains(address), "{e}"),
        result => panic!("{result:?}"),
    }
}

pub async fn absent(bed: &Bed) {
    let address = {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap().to_string()
    };
    fails(&bed.client_at(&address), &address, lock("absent")).await;
}

pub async fn silent(bed: &Bed) {
    let (system, relays) = bed.client_through_relays();
    let wanted = Wanted { ttl: SHORT_TTL, ..lock("silent") };
    let granted = system.acquire(&wanted, SOON).await.unwrap();
    relays.iter().for_each(|relay| relay.set(Flow::Paused));
    let renewal = timeout(SOON, system.renew(&wanted, &granted.lease));
    let failure = fails(&system, &relays[0].address, another(&wanted));
    let (renewal, ()) = tokio::join!(renewal, failure);
    assert!(renewal.unwrap().is_err());
}
