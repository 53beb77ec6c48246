// The command console: input and replies in the syntax of redis-cli.

import { command, commandIn, mayRun } from "../lib/api.js";
import { ask, h, toast } from "../lib/dom.js";
import { isCharacter, plural, quoted, unescape, visible } from "../lib/format.js";

const LINES_MAX = 200;
// Commands that need confirmation, with their consequence.
const DANGEROUS = [
  [/^flushall /, "Every key in every database is deleted, on all nodes. Only a backup can bring them back."],
  [/^flushdb /, "Every key in the selected database is deleted, on all nodes. Only a backup can bring them back."],
  [/^ft\.dropindex /, "The index is deleted, so its searches fail. With DD, all its documents are deleted too."],
  [/^swapdb /, "All clients of each database immediately see the keys of the other."],
  [/^keys /, "All matching keys are sent at once, which can overload the nodes and this page. The filter above is safe."],
  [/^shutdown /, "The node stops and disconnects its clients. Keys are unavailable unless other nodes keep a quorum."],
  [/^debug /, "DEBUG can block or crash the node, and can change its data."],
  [/^config set /, "The change takes effect at once, for a shared option on all nodes. A new password or memory limit can lock out clients or evict keys."],
  [/^config rewrite /, "The node's configuration file is overwritten with its current settings."],
  [/^(config resetstat|slowlog reset) /, "The node's recorded statistics are deleted, and cannot be restored."],
  [/^script flush /, "All cached scripts are deleted. EVALSHA fails until clients load them again."],
  [/^function (flush|delete|restore) /, "Function libraries are deleted or replaced on all nodes. Calls of a deleted function fail."],
  [/^acl (setuser|deluser|load) /, "Permissions change at once on all nodes. This can disconnect or lock out clients, including you."],
  [/^client kill /, "The matching clients are disconnected, and do not learn the outcome of their commands in flight."],
  [/^client pause /, "Clients' commands wait until the pause ends, including those of this dashboard."],
  [/^xgroup (destroy|delconsumer) /, "Its pending entries are forgotten, so they are never delivered again."],
  [/^(cluster )?failover /, "Leadership moves to another node. Commands wait until it has taken over."],
  [/^(replicaof |slaveof |cluster reset |respkv\.)/, "This can change the cluster's members or data, without the checks of the respkv command line."],
];
// They end a wait of earlier commands, so they do not queue behind them.
const URGENT = /^(script kill|function kill|client unpause) /;

const typed = []; // command history, preserved across page switches
const docs = new Map();

function unquote(text) {
  for (const [whole, digits] of text.matchAll(/\\(?:u\{([0-9a-f]+)\}|.)/gis)) {
    if (digits && !isCharacter(digits)) throw new Error(`${whole} is not a Unicode character`);
  }
  return unescape(text);
}

/**
 * Split a trimmed line into arguments: "with \n escapes", 'literal' or bare. Throws an error for the user if it
 * is malformed. As in redis-cli, no space outside ASCII separates, or one pasted key could become two.
 */
export function words(line) {
  const found = [];
  const word = /[ \t]*(?:"((?:\\.|[^"\\])*)"|'((?:\\'|[^'])*)'|([^ \t"'][^ \t]*))(?=[ \t]|$)/sy;
  while (word.lastIndex < line.length) {
    const match = word.exec(line);
    if (!match) throw new Error("Unbalanced quotes, or no space after a closing quote");
    const [, double, single, plain] = match;
    // The box shows no break there, so it is unclear whether one command is meant, or two.
    const [lineBreak] = plain?.match(/[\v\f\x85\u2028\u2029]/) ?? [];
    if (lineBreak) throw new Error(`${visible(lineBreak)} is an unusual line break. Replace it, or put the argument in quotes`);
    found.push(double !== undefined ? unquote(double) : single !== undefined ? single.replaceAll("\\'", "'") : plain);
  }
  return found;
}

/** Return one command for each line that is not blank. Throws like `words`, so that none runs if one is malformed. */
function commandsIn(text) {
  const lines = text.split("\n").map((line) => /[^ \t](?:.*[^ \t])?/s.exec(line)?.[0]);
  return lines.flatMap((line, index) => {
    if (!line) return [];
    try {
      const argv = words(line);
      return [{ line, argv, start: `${argv.join(" ").toLowerCase()} ` }];
    } catch (error) {
      throw lines.length > 1 ? new Error(`Line ${index + 1}: ${error.message}. Nothing was run`) : error;
    }
  });
}

/** Return a reply as redis-cli prints it. */
export function reply(value, indent = "") {
  if (value === null) return "(nil)";
  if (typeof value === "number" || typeof value === "bigint") return `(integer) ${value}`;
  if (!Array.isArray(value)) return quoted(String(value));
  if (!value.length) return "(empty array)";
  const width = String(value.length).length;
  return value
    .map((item, index) => {
      const number = `${String(index + 1).padStart(width)}) `;
      return (index ? indent : "") + number + reply(item, indent + " ".repeat(number.length));
    })
    .join("\n");
}

// Reports and status replies are printed without quotes.
const REPORTS = /^(info|lolwut|client (list|info)|cluster (info|nodes)|memory (doctor|malloc-stats)|latency (doctor|graph)) /;
const shown = (start, value) => (typeof value === "string" && (value === "OK" || value === "PONG" || REPORTS.test(start)) ? value : reply(value));

async function summary(name) {
  if (!mayRun("command|docs")) return "";
  if (!docs.has(name)) {
    docs.set(name, "");
    try {
      const [, facts] = await command("COMMAND", "DOCS", name);
      docs.set(name, `${name.toUpperCase()}: ${facts[facts.indexOf("summary") + 1]}`);
    } catch {
      // Unknown command, or the name is still incomplete.
    }
  }
  return docs.get(name);
}

/** Return the console, which shares the page's `database()`. `onChange` is called after the commands of each input. */
export function makeConsole({ database, selectDatabase, onChange }) {
  const log = h("div", { class: "log", role: "log", tabindex: "0", "aria-label": "Replies" });
  const hint = h("p", { class: "hint" });
  const input = h("textarea", { "aria-label": "Command", rows: 1, placeholder: "SET balance 100", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  const waiting = []; // the commands that are not yet answered, by input
  let at = typed.length;

  const print = (...lines) => {
    log.append(...lines);
    while (log.children.length > LINES_MAX) log.firstChild.remove();
    log.scrollTop = log.scrollHeight;
  };
  const select = async ([, db, ...rest]) => {
    if (rest.length || !/^\d{1,5}$/.test(db)) throw new Error("SELECT takes the number of a database");
    await commandIn(db)("RESPKV.DENIED", ""); // fails if the database cannot be selected
    if (!(await selectDatabase(Number(db)))) throw new Error("The database was not changed");
    return "OK";
  };

  /** Run one command; resolve to "done", "failed" or "cancelled". */
  async function execute({ line, argv, start }) {
    const [, consequence] = DANGEROUS.find(([pattern]) => pattern.test(start)) ?? [];
    if (consequence && !(await ask(`Run ${argv[0].toUpperCase()}?`, consequence, "Run", line))) return "cancelled";
    typed.push(line);
    at = typed.length;
    const answer = h("pre", null, "…");
    print(h("p", null, database() > 0 && `[${database()}] `, line), answer);
    try {
      answer.textContent = start.startsWith("select ") ? await select(argv) : shown(start, await commandIn(database())(...argv));
    } catch (error) {
      answer.className = "bad";
      answer.textContent = error.message;
    }
    log.scrollTop = log.scrollHeight;
    return answer.className ? "failed" : "done";
  }

  function giveBack(commands) {
    if (!commands.length) return;
    const text = `${plural(commands.length, "command")} not run`;
    input.value = [...commands.map(({ line }) => line), input.value].filter(Boolean).join("\n");
    if (log.isConnected) print(h("pre", { class: "bad" }, `${text}. Run continues with the lines below.`));
    else toast(`${text}, because you have left the console`, "bad");
  }

  /**
   * Run the waiting commands one at a time, in order. A failure ends its input, because the lines after it may
   * depend on it. No command runs in another database than it was entered for.
   */
  async function drain() {
    let db = database();
    while (waiting.length) {
      const [commands] = waiting;
      const outcome = log.isConnected && database() === db ? await execute(commands[0]) : "cancelled";
      const isSelect = outcome !== "cancelled" && commands.shift().start.startsWith("select ");
      if (isSelect) db = database();
      if (outcome === "done" && commands.length) continue;
      const endsAll = outcome === "cancelled" || (outcome === "failed" && isSelect);
      giveBack(waiting.splice(0, endsAll ? waiting.length : 1).flat());
      if (outcome === "cancelled") input.focus();
      onChange();
    }
  }

  function run(event) {
    event.preventDefault();
    let commands;
    try {
      commands = commandsIn(input.value);
    } catch (error) {
      return print(h("pre", { class: "bad" }, error.message));
    }
    if (!commands.length) return undefined;
    [input.value, hint.textContent] = ["", ""];
    if (commands.length === 1 && URGENT.test(commands[0].start)) return execute(commands[0]);
    return waiting.push(commands) === 1 ? drain() : undefined;
  }

  input.onkeydown = (event) => {
    if (event.isComposing) return;
    if (event.key === "Enter" && !event.shiftKey) run(event);
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (!step || !typed.length || input.value.includes("\n")) return;
    event.preventDefault();
    at = Math.min(typed.length, Math.max(0, at + step));
    input.value = typed[at] ?? "";
  };
  input.oninput = async () => {
    const name = input.value.trimStart().split(/\s/)[0].toLowerCase();
    const text = name.length > 1 ? await summary(name) : "";
    if (input.value.trimStart().toLowerCase().startsWith(name)) hint.textContent = text;
  };
  return h(
    "section",
    { class: "card console", "aria-label": "Console" },
    h("h2", null, "Console"),
    log,
    h("form", { onsubmit: run }, h("span", { "aria-hidden": "true" }, "›"), input, h("button", null, "Run")),
    hint,
  );
}
