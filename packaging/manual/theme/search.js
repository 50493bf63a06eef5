// Replaces the ranking of mdBook's search with BM25F, and adapts it to the words that people type.
// Of elasticlunr, only the stemmer and the stop words remain in use. The second half of
// this file amends the search box and the marks on the page that a result opens.

/* global document, elasticlunr, Event, HTMLScriptElement, location, Mark, window */

{
  // People add "etcd" to any question, and "s" is left over from an apostrophe.
  const STOP_WORDS = new Set([...Object.keys(elasticlunr.stopWordFilter.stopWords), "etcd", "s"]);
  // These are stop words in English, but they name a command, or tell one error from another.
  for (const word of ["all", "cannot", "get", "no", "not", "off", "only"]) STOP_WORDS.delete(word);

  // The words of a group count as one, in pages and in queries.
  const SYNONYMS = `
    member node instance, host machine vm, leader leadership, kubernetes k8s kubeadm,
    container docker podman, site datacenter datacentre dc region zone, console ui gui,
    certificate cert crt, tls ssl mtls, authentication auth login, role rbac acl, password passwd,
    configuration config conf, database db, directory dir folder, memory ram, maximum max,
    automatic auto, transaction txn, watch watcher, sync fsync fdatasync, frequently faq,
    defragmentation defrag fragmentation, delete del wipe erase, renew rotate, repair fix,
    raise increase enlarge, shrink reduce decrease, change modify switch, join rejoin,
    corrupt damaged broken, large big huge, earlier previous, not cannot unable,
    add added, expire expiry, fail failure, forgotten forgot, health healthy, lose lost loss,
    recover recovery, rollback revert`;
  const OWN_STEMS = new Map(SYNONYMS.split(",").flatMap((group) => {
    const stems = group.trim().split(" ").map(elasticlunr.stemmer);
    return stems.map((stem) => [stem, stems[0]]);
  }));
  // The manual's words for a symptom. They are added to a query, but are no synonyms in a page.
  const SYMPTOMS = Object.entries({
    "cause of load": /\b(high|much) cpu\b|\bcpu (usage|spike)|\boverloaded\b/i,
    "out of memory": /\b(high|much) (memory|ram)\b|\bmemory leak/i,
    "cluster is slow": /\bhigh latency\b|\bsluggish\b/i,
    "member does not start": /\bcrash ?loop|\bkeeps (crashing|restarting)\b/i,
    "deleted by mistake": /\bundelete\b|\bundo .*delet|\baccidental/i,
    "replace a CA": /\brotat\w* .*\bca\b|\bca rotation\b/i,
    "forgotten password": /\breset .*password|\bpassword reset\b/i,
  });

  // The weight of a term in each field of a section. The breadcrumbs name the page.
  const FIELDS = { title: 3, breadcrumbs: 1, body: 1 };
  // BM25's k1 and b: how slowly repetitions stop counting, and how much a field's length counts.
  const SATURATION = 1.5;
  const LENGTH_PENALTY = 0.5;
  // The weight of two adjacent words, in addition to that of each.
  const PAIR = 0.4;
  // The weight of a page's sections after its best one, so that one page does not fill the top.
  const SAME_PAGE = 0.7;
  // Many commands may have a flag of the same name. Only so many of their rows are listed.
  const MAX_ROWS = 3;

  /** @param {string} word */
  const stemOf = (word) => OWN_STEMS.get(elasticlunr.stemmer(word)) ?? elasticlunr.stemmer(word);

  /**
   * Guides and errors answer most questions, and refer to the details.
   * @param {string} page
   */
  function weightOf(page) {
    if (/^docs\/(start|tasks|operate)\/|\/errors-/.test(page)) return 1;
    return page.startsWith("docs/reference/") ? 0.9 : 0.7;
  }

  /**
   * A name in camel case, like an alert's, counts both whole and as its words.
   * @param {string} text
   */
  function wordsOf(text) {
    const plain = text
      .replace(/\w*[a-z][A-Z][a-z]\w*/g, (name) => `${name} ${name.replace(/[A-Z][a-z]/g, " $&")}`)
      .toLowerCase()
      .replace(/(ca|wo)?n['’]t\b/g, " not")
      .replace(/\b(back up|set up|roll back)\b/g, (verb) => verb.replace(" ", ""));
    return (plain.match(/[a-z0-9]+/g) ?? []).filter((word) => !STOP_WORDS.has(word));
  }

  /**
   * Returns the stem of each word, and each pair of adjacent stems.
   * @param {string[]} words
   */
  function termsOf(words) {
    const stems = words.map(stemOf);
    return [...stems, ...stems.slice(1).map((stem, at) => `${stems[at]} ${stem}`)];
  }

  /**
   * Returns, for each term, its weighted frequency in each section that has it.
   * @param {Section[]} sections
   */
  function indexOf(sections) {
    /** @type {Map<string, Map<number, number>>} */
    const index = new Map();
    for (const [field, weight] of Object.entries(FIELDS)) {
      const texts = sections.map((section) => termsOf(wordsOf(section[/** @type {keyof Section} */ (field)])));
      const meanLength = texts.flat().length / texts.length;
      texts.forEach((terms, ref) => {
        const share = weight / (1 - LENGTH_PENALTY + LENGTH_PENALTY * terms.length / meanLength);
        for (const term of terms) {
          const frequencies = index.get(term) ?? new Map();
          index.set(term, frequencies.set(ref, (frequencies.get(ref) ?? 0) + share));
        }
      });
    }
    return index;
  }

  /**
   * A flag has the same key as its environment variable and its key in the configuration file.
   * @param {string} name
   */
  const keyOf = (name) => name.toLowerCase().replace(/[ _]/g, "-").replace(/^-+/, "");

  /**
   * Returns a function that finds the rows of the first flag or metric that a query names.
   * @param {Row[]} rows
   * @param {Section[]} sections
   */
  function rowFinder(rows, sections) {
    const byKey = Map.groupBy(rows, ({ name }) => keyOf(name));
    const mentioned = new Set(sections.flatMap(({ body }) => body.match(/[\w-]+/g) ?? []));

    /** @param {string} name */
    function rowsOf(name) {
      const key = keyOf(name);
      const plain = key.replace(/^etcd(ctl)?-/, "");
      const histogram = key.replace(/-(bucket|count|sum)$/, "");
      const exact = byKey.get(key) ?? byKey.get(plain) ?? byKey.get(histogram);
      const isUnfinished = /^--\w|_/.test(name) && !mentioned.has(name);
      return exact ?? (isUnfinished ? rows.filter((row) => row.name.startsWith(name)) : []);
    }

    return (/** @type {string} */ query) => {
      const tokens = query.replace(/=\S*/g, "").replace(/[–—]/g, "--").match(/[\w-]+/g) ?? [];
      // A plain word such as "name" is no flag, but "snapshot count" is.
      const names = [...tokens, query].filter((name) => /[ _-]|[a-z][A-Z]/.test(name));
      const words = tokens.flatMap((token) => token.toLowerCase().split("_"));
      // The server's row comes first, unless the query names a command that has the flag too.
      const fit = (/** @type {Row} */ { command }) => (command.match(/\S+/g) ?? [])
        .reduce((sum, word) => sum + (word !== "etcd" && words.includes(word) ? 10 : -1), 0);
      const found = names.map(rowsOf).find((named) => named.length > 0) ?? [];
      return found.toSorted((a, b) => fit(b) - fit(a)).slice(0, MAX_ROWS);
    };
  }

  elasticlunr.Index.load = ({ documentStore }) => {
    const sections = Object.values(documentStore.docs);
    const index = indexOf(sections);
    const vocabulary = [...new Set(sections.flatMap(({ body }) => wordsOf(body)))];
    /** @param {string} word */
    const spread = (word) => index.get(stemOf(word))?.size ?? 0;

    const { doc_urls: urls, rows } = window.search;
    const pages = urls.map((url) => url.replace(/#.*/, ""));
    const weights = pages.map(weightOf);
    const findRows = rowFinder(rows, sections);
    urls.push(...rows.map(({ url }) => url));

    /**
     * A word that no page has may be unfinished.
     * @param {string} word
     */
    function known(word) {
      const lower = word.toLowerCase();
      if (STOP_WORDS.has(lower) || spread(lower) > 0) return word;
      const completions = vocabulary.filter((other) => other.startsWith(lower));
      completions.sort((a, b) => spread(b) - spread(a));
      return completions[0] ?? word;
    }

    /** @param {string} query */
    function scoresOf(query) {
      const symptoms = SYMPTOMS.flatMap(([words, typed]) => (typed.test(query) ? [words] : []));
      const phrases = [query.replace(/[a-z0-9'’]+/gi, known), ...symptoms];
      /** @type {Map<number, number>} */
      const scores = new Map();
      for (const term of new Set(phrases.map(wordsOf).flatMap(termsOf))) {
        const frequencies = index.get(term) ?? new Map();
        const rarity = Math.log((sections.length + 1) / (frequencies.size + 0.5));
        const weight = term.includes(" ") ? PAIR * rarity : rarity;
        for (const [ref, frequency] of frequencies) {
          scores.set(ref, (scores.get(ref) ?? 0) + weight * frequency / (frequency + SATURATION));
        }
      }
      return scores;
    }

    /** @param {string} query */
    function search(query) {
      /** @type {(a: { score: number }, b: { score: number }) => number} */
      const byScore = (a, b) => b.score - a.score;
      const results = [...scoresOf(query)]
        .map(([ref, score]) => ({ ref, doc: sections[ref], score: score * (weights[ref] ?? 0) }))
        .sort(byScore);

      const seen = new Set();
      for (const result of results) {
        if (seen.has(pages[result.ref])) result.score *= SAME_PAGE;
        seen.add(pages[result.ref]);
      }
      results.sort(byScore);

      // An error that quotes a flag is not a question about that flag.
      const typed = query.split(" ");
      const isLong = typed.length > 4 && typed.filter((word) => wordsOf(word).length > 0).length > 2;
      const isError = isLong && results[0] && pages[results[0].ref]?.includes("/errors-");
      const named = findRows(query).map((row) => ({ ref: urls.indexOf(row.url), doc: row }));
      return [...results.splice(0, isError ? 1 : 0), ...named, ...results];
    }
    return { search };
  };

  const box = /** @type {HTMLInputElement} */ (document.getElementById("mdbook-searchbar"));
  // mdBook only listens for keys, so it misses a paste with the mouse.
  box.addEventListener("input", () => box.dispatchEvent(new Event("keyup")));

  // If the index fails to load, mdBook waits forever.
  const failure = document.createElement("p");
  failure.role = "alert";
  document.head.addEventListener("error", ({ target: failed }) => {
    if (!(failed instanceof HTMLScriptElement) || failed.id !== "mdbook-search-index") return;
    const retry = document.createElement("button");
    retry.type = "button";
    retry.textContent = "Try again";
    retry.onclick = () => {
      failure.remove();
      const { id, src, onload } = failed;
      failed.replaceWith(Object.assign(document.createElement("script"), { id, src, onload }));
    };
    // The index has a new name whenever the site is published with changes.
    failure.replaceChildren("The search could not load its index. ", retry, " or reload the page.");
    box.form?.append(failure);
  }, { capture: true });
  box.addEventListener("input", () => box.form?.querySelector("button")?.click());

  // The index may now load. If the address has a query, the box is open already, and must reopen.
  document.getElementById("mdbook-search-index")?.remove();
  if (box.checkVisibility()) {
    const toggle = document.getElementById("mdbook-search-toggle");
    toggle?.click();
    toggle?.click();
  }

  // Only the section that a result opens gets marks, and only on whole words that were searched for.
  const heading = document.getElementById(location.hash.slice(1));
  if (window.searchedFor && heading?.matches("main > *")) {
    const stems = new Set(wordsOf(window.searchedFor).map(stemOf));
    const section = [];
    for (let next = heading.nextElementSibling; next && !/^H\d$/.test(next.tagName); next = next.nextElementSibling) {
      section.push(next);
    }
    new Mark([heading, ...section]).markRegExp(/[a-z0-9]+/gi, {
      filter: (_, word) => stems.has(stemOf(wordsOf(word)[0] ?? "")),
    });
  }
}
