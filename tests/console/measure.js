// Measures what the console costs: `OXETCD=target/release/oxetcd node tests/console/measure.js`.
// It needs the packages that run.sh installs, takes about 90 s, and exits with 1 if a limit is exceeded.

/** @import { Member } from "./cluster.js" */

import { readdirSync, readFileSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { launch, sees } from "./browser.js";
import { startCluster } from "./cluster.js";

const KEYS = Number(process.env.KEYS ?? 1_000_000);
const BATCH = 5000;
const TABS = ["", "", "", "", "", "", "keys", "keys?prefix=/app/", "leases", "watchers"];

/**
 * @param {string} name
 * @param {number} value
 * @param {string} unit
 * @param {number} [limit]
 */
function report(name, value, unit, limit) {
  const isOver = limit !== undefined && value > limit;
  if (isOver) process.exitCode = 1;
  console.log(`${name}: ${value.toFixed(2)} ${unit}${limit === undefined ? "" : ` (limit ${limit}${isOver ? ", EXCEEDED" : ""})`}`);
}

/**
 * Returns each member's share of a core in percent during a period, and its anonymous memory in MiB.
 * @param {Member[]} members
 * @param {number} seconds
 */
async function usage(members, seconds) {
  const cpuSeconds = (/** @type {Member} */ { process: { pid } }) => {
    const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ").slice(11, 13) ?? [];
    return (Number(user) + Number(system)) / 100;
  };
  const before = members.map(cpuSeconds);
  await sleep(seconds * 1000);
  return members.map((member, at) => ({
    percent: (100 * (cpuSeconds(member) - (before[at] ?? 0))) / seconds,
    mebibytes: Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${member.process.pid}/status`, "utf8"))?.[1]) / 1024,
  }));
}

const assets = new URL("../../crates/server/console/assets/", import.meta.url);
const served = readdirSync(assets).filter((name) => !name.endsWith(".d.ts"));
report("assets, uncompressed", served.reduce((sum, name) => sum + statSync(new URL(name, assets)).size, 0) / 1000, "kB", 300);

const browser = await launch();
const three = await startCluster(3);
try {
  for (let group = 0; group < 50; group++) await three.members[0].putAll(Array.from({ length: 100 }, (_, at) => `/app/${group}/${at}`));
  await sleep(3000);
  const idle = await usage(three.members, 20);
  const context = await browser.newContext();
  for (const path of TABS) {
    const page = await context.newPage();
    await page.goto(`${three.members[0].url}/#/${path}`);
    await sees(page, "main h2", /\w/);
    if (await page.evaluate(() => document.hidden)) throw new Error("a tab is hidden, so it would not poll");
  }
  await sleep(3000);
  (await usage(three.members, 30)).forEach(({ percent, mebibytes }, at) => {
    const who = `ten visible tabs, ${at ? "another" : "the serving"} member`;
    report(`${who}, added CPU`, percent - (idle[at]?.percent ?? 0), "% of a core", 1);
    report(`${who}, added memory`, mebibytes - (idle[at]?.mebibytes ?? 0), "MiB", 16);
  });
  await context.close();
} finally {
  await three.stop();
}

const one = await startCluster(1, () => [`--max-txn-ops=${BATCH}`]);
try {
  const [member] = one.members;
  for (let first = 0; first < KEYS; first += BATCH) {
    await member.putAll(Array.from({ length: BATCH }, (_, at) => `/big/${String(first + at).padStart(7, "0")}`));
  }
  const page = await browser.newPage();
  await page.goto(`${member.url}/#/leases`);
  await sees(page, "main h2", "leases");
  let began = performance.now();
  await page.goto(`${member.url}/#/keys?prefix=/big/`);
  await sees(page, ".listing > .hint", `${KEYS.toLocaleString("en")} keys`);
  report(`opening a prefix with ${KEYS} keys in the browser`, performance.now() - began, "ms");
  await fetch(`${member.url}/api/session`);
  began = performance.now();
  await (await fetch(`${member.url}/api/tree?prefix=/big/`)).json();
  report("of which the API request", performance.now() - began, "ms");
} finally {
  await one.stop();
  await browser.close();
}
