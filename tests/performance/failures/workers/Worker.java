// The worker for jetcd. `faults/worker.go` has the protocol.

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchResponse;
import io.grpc.stub.StreamObserver;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;

public class Worker {
    final Client client;
    final long deadline;

    public static void main(String[] args) {
        // The client's threads would keep the process alive.
        try {
            var workers = new HashMap<String, Worker>();
            var input = new BufferedReader(new InputStreamReader(System.in));
            for (String line; (line = input.readLine()) != null; ) {
                var words = line.split(" ");
                switch (words[0]) {
                    case "connect" -> {
                        var worker = new Worker(words[1], words[2].split(","), Long.parseLong(words[3]));
                        workers.put(words[1], worker);
                        worker.keepAlive(words[1], Long.parseLong(words[4]));
                    }
                    case "put" -> workers.get(words[1]).put(words[2]);
                    case "watch" -> workers.get(words[1]).watch(words[2]);
                    default -> throw new IllegalArgumentException(line);
                }
            }
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    Worker(String name, String[] endpoints, long deadline) {
        var builder = Client.builder().endpoints(endpoints);
        var password = System.getenv("PASSWORD");
        if (password != null) {
            builder.user(bytes(name)).password(bytes(password));
        }
        this.client = builder.build();
        this.deadline = deadline;
    }

    void keepAlive(String name, long ttl) throws Exception {
        var leases = client.getLeaseClient();
        leases.keepAlive(leases.grant(ttl).get().getID(), new StreamObserver<>() {
            public void onNext(LeaseKeepAliveResponse response) {
                report("renewed", name, "");
            }

            // The library tries again after any other error.
            public void onError(Throwable error) {
                var isFinal = String.valueOf(error.getMessage()).contains("requested lease not found");
                report(isFinal ? "lost" : "interrupted", name, error);
            }

            public void onCompleted() {
                report("lost", name, "no renewal within the TTL");
            }
        });
    }

    void put(String key) {
        var response = client.getKVClient().put(bytes(key), bytes(""));
        if (deadline > 0) {
            response.orTimeout(deadline, MILLISECONDS);
        }
        response.whenComplete((ignored, error) -> report(error == null ? "wrote" : "failed", key, error));
    }

    void watch(String name) {
        var options = WatchOption.builder().isPrefix(true).withRevision(1).build();
        client.getWatchClient().watch(bytes("feed/"), options, new Watch.Listener() {
            volatile Throwable latest;

            public void onNext(WatchResponse response) {
                response.getEvents().forEach(event -> report("event", name, event.getKeyValue().getModRevision()));
            }

            // If the error is final, onCompleted follows.
            public void onError(Throwable error) {
                latest = error;
                report("interrupted", name, error);
            }

            public void onCompleted() {
                report("ended", name, latest);
            }
        });
    }

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }

    static void report(String kind, String name, Object detail) {
        var text = String.valueOf(detail);
        if (detail instanceof Throwable error && error.getCause() != null) {
            while (error.getCause() != null) {
                error = error.getCause();
            }
            text += ", caused by " + error;
        }
        System.out.println(kind + " " + name + " " + text.replace('\n', ' '));
    }
}
