// Checks that the search of the built book leads to the entry of each option, error code and INFO
// field, and that plain queries find the right section. It runs the book's own search library on its
// index. Other tests keep the reference pages complete.
//
//   node .ci/book-search.cjs BOOK

const fs = require("node:fs");
const path = require("node:path");
const vm = require("node:vm");

/** For each reference page, the pattern of the names in the first column of its tables. */
const NAMES = {
  options: /<code>([a-z][\w-]*)<\/code>/g,
  errors: /<code>(?!ERR\b)([A-Z]{3,})\b/g,
  info: /<code>([a-z][\w.-]*)/g,
};

/** Plain queries, and the start of the URL that must be among their first three results. */
const QUERIES = {
  reboot: "guide/change.html#reboot",
  "lost quorum": "guide/recover.html#lost-quorum",
  "renew certificate": "guide/secure.html#renew",
  ElastiCache: "import.html#import-from-elasticache",
  "disk full": "guide/recover.html#disk-full",
  "out of memory": "guide/recover.html#out-of-memory",
  "change password": "guide/secure.html#change",
  "add node": "guide/change.html#add-a-node",
  "remove node": "guide/change.html#remove-a-node",
  "rolling upgrade": "guide/upgrade.html",
  "restore backup": "guide/backup.html#restore-a-backup",
  "load balancer": "guide/connect.html#set-up-a-load-balancer",
  "too many connections": "guide/recover.html#too-many-connections",
  "undo flushall": "guide/backup.html#restore-to-a-point-in-time",
  "high latency": "guide/recover.html#a-slow-node",
};

const book = process.argv[2];
const browser = vm.createContext({ window: { search: {} } });
for (const file of fs.readdirSync(book).filter((it) => /^(elasticlunr|searchindex)/.test(it))) {
  vm.runInContext(fs.readFileSync(path.join(book, file), "utf8"), browser);
}
const settings = browser.window.search;
const index = browser.elasticlunr.Index.load(settings.index);

/**
 * Returns whether the results that the book shows include a section of `page` that has `name`.
 * @param {string} name
 * @param {string} page
 */
function isFound(name, page) {
  /** @type {{ref: string, doc: {body: string}}[]} */
  const results = index.search(name, settings.search_options);
  return results
    .slice(0, settings.results_options.limit_results)
    .some(({ ref, doc }) => settings.doc_urls[ref].startsWith(page) && doc.body.includes(name));
}

for (const [stem, pattern] of Object.entries(NAMES)) {
  const page = `${stem}.html`;
  const cells = fs.readFileSync(path.join(book, page), "utf8").match(/<tr>\s*<td>.*?<\/td>/g) ?? [];
  const names = [...new Set(Array.from(cells.join().matchAll(pattern), (match) => match[1]))];
  const missing = names.filter((name) => !isFound(name, page));
  console.log(`${page}: the search finds ${names.length - missing.length} of ${names.length} names`);
  missing.forEach((name) => console.error(`${page}: the search does not find ${name}`));
  if (missing.length > 0 || names.length === 0) process.exitCode = 1;
}

for (const [query, section] of Object.entries(QUERIES)) {
  /** @type {{ref: string}[]} */
  const results = index.search(query, settings.search_options);
  const urls = results.slice(0, 3).map(({ ref }) => settings.doc_urls[ref]);
  if (!urls.some((url) => url.startsWith(section))) {
    console.error(`the search for "${query}" finds ${urls.join(", ")} instead of ${section}`);
    process.exitCode = 1;
  }
}
