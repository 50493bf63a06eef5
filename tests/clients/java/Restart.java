// Checks that jetcd keeps a lease, a watch and a waiting lock through a rolling restart.
//
// Usage: java Restart.java ENDPOINT,ENDPOINT...
// It prints "ready", and its input is closed once every member has restarted.

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MINUTES;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.util.concurrent.Semaphore;

public class Restart {
    public static void main(String[] args) {
        // The client's threads would keep the process alive.
        try {
            // Each of the three restarts can interrupt the waiting call.
            check(Client.builder().endpoints(args[0].split(",")).retryMaxAttempts(10).build());
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void check(Client client) throws Exception {
        var door = ByteSequence.from("door", UTF_8);
        var leases = client.getLeaseClient();
        var locks = client.getLockClient();
        var held = locks.lock(door, leases.grant(600).get().getID()).get();
        long lease = leases.grant(20).get().getID();
        var renewals = new Semaphore(0);
        leases.keepAlive(lease, Observers.observer(response -> renewals.release()));
        expect(renewals, "the first renewal");
        var events = new Semaphore(0);
        var from = WatchOption.builder().withRevision(held.getHeader().getRevision() + 1).build();
        client.getWatchClient().watch(held.getKey(), from, it -> events.release(it.getEvents().size()));
        var waiting = locks.lock(door, lease);
        var queue = GetOption.builder().isPrefix(true).build();
        while (!waiting.isDone() && client.getKVClient().get(door, queue).get().getCount() < 2) {
            Thread.sleep(10);
        }

        System.out.println("ready");
        System.in.readAllBytes();

        renewals.drainPermits();
        expect(renewals, "a renewal after the restart");
        if (waiting.isDone()) {
            throw new IllegalStateException("two clients hold the lock: " + waiting.get());
        }
        locks.unlock(held.getKey()).get(1, MINUTES);
        waiting.get(1, MINUTES);
        expect(events, "the event of the release");
    }

    static void expect(Semaphore signal, String what) throws InterruptedException {
        if (!signal.tryAcquire(1, MINUTES)) {
            throw new IllegalStateException("timed out waiting for " + what);
        }
    }
}
