// The worker for Node's etcd3. `faults/worker.go` has the protocol.
'use strict';

const readline = require('node:readline');
const { Etcd3 } = require('etcd3');

const clients = new Map();

function report(kind, name, detail = '') {
  console.log(kind, name, String(detail).replaceAll('\n', ' '));
}

const orders = {
  connect(name, endpoints, deadline, ttl) {
    const password = process.env.PASSWORD;
    const client = new Etcd3({
      hosts: endpoints.split(','),
      auth: password ? { username: name, password } : undefined,
      defaultCallOptions: ({ method }) => (method === 'put' && deadline > 0 ? { deadline: Date.now() + Number(deadline) } : {}),
    });
    clients.set(name, client);
    client
      .lease(Number(ttl))
      .on('keepaliveSucceeded', () => report('renewed', name))
      .on('keepaliveFailed', (error) => report('interrupted', name, error))
      .on('lost', (error) => report('lost', name, error));
  },

  put(name, key) {
    clients.get(name).put(key).value('').exec().then(
      () => report('wrote', key),
      (error) => report('failed', key, error),
    );
  },

  watch(name, watch) {
    clients.get(name).watch().prefix('feed/').startRevision('1').watcher()
      .on('put', (kv) => report('event', watch, kv.mod_revision))
      .on('disconnected', (error) => report('interrupted', watch, error))
      .on('error', (error) => report('ended', watch, error));
  },
};

readline
  .createInterface({ input: process.stdin })
  .on('line', (line) => {
    const [order, ...words] = line.split(' ');
    orders[order](...words);
  })
  .on('close', () => process.exit(0));
