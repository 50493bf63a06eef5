import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.*;
import io.etcd.jetcd.common.exception.*;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.*;
import io.etcd.jetcd.options.*;
import io.etcd.jetcd.support.Observers;
import java.time.Duration;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;

/** Registers a name under a lease, and watches all workers. */
public class Worker {
  static final ByteSequence PREFIX = ByteSequence.from("/workers/", UTF_8);

  public static void main(String[] args) throws Exception {
    Client client = Client.builder()
        .endpoints("http://127.0.0.1:2379", "http://127.0.0.1:22379", "http://127.0.0.1:32379")
        // A silent member must be left before the lease expires.
        .keepaliveTime(Duration.ofSeconds(10))
        .keepaliveTimeout(Duration.ofSeconds(5))
        .build();
    long lease = client.getLeaseClient().grant(30).get(10, SECONDS).getID();
    // jetcd retries after other errors, and completes when the TTL has passed.
    client.getLeaseClient().keepAlive(lease, Observers.<LeaseKeepAliveResponse>builder()
        .onError(error -> {
          if (error instanceof EtcdException e && e.getErrorCode() == ErrorCode.NOT_FOUND) {
            lost();
          }
        })
        .onCompleted(Worker::lost)
        .build());

    var key = PREFIX.concat(ByteSequence.from(args[0], UTF_8));
    var absent = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(0));
    var leased = PutOption.builder().withLeaseId(lease).build();
    var put = Op.put(key, ByteSequence.from("java", UTF_8), leased);
    while (!client.getKVClient().txn().If(absent).Then(put).commit().get().isSucceeded()) {
      System.out.println("waiting for " + key);
      SECONDS.sleep(2);
    }

    var seen = new AtomicLong();
    while (true) {
      try {
        follow(client, seen);
      } catch (ExecutionException e) {
        if (e.getCause() instanceof CompactedException) {
          System.out.println("compacted");
          seen.set(0);
        } else {
          System.err.println(e.getCause());
        }
      }
      SECONDS.sleep(1);
    }
  }

  /** Prints the changes after revision seen, and advances it, until the watch ends. */
  static void follow(Client client, AtomicLong seen) throws Exception {
    if (seen.get() == 0) {
      var list = client.getKVClient().get(PREFIX, GetOption.builder().isPrefix(true).build()).get();
      list.getKvs().forEach(kv -> System.out.println("LIST " + kv.getKey()));
      seen.set(list.getHeader().getRevision());
    }
    var ended = new CompletableFuture<Void>();
    var option = WatchOption.builder()
        .isPrefix(true).withRevision(seen.get() + 1).withRequireLeader(true).build();
    var watcher = client.getWatchClient().watch(PREFIX, option, response -> {
      for (var event : response.getEvents()) {
        System.out.println(event.getEventType() + " " + event.getKeyValue().getKey());
        seen.set(event.getKeyValue().getModRevision());
      }
    }, ended::completeExceptionally, () -> ended.complete(null));
    try (watcher) {
      ended.get();
    }
  }

  static void lost() {
    System.err.println("lost the lease");
    System.exit(1);
  }
}
