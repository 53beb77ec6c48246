// Deleting a key. The user is warned of every change since its value was shown, also of one during the dialog.

import { asArgument, post } from "../lib/api.js";
import { ask, h } from "../lib/dom.js";
import { visible } from "../lib/format.js";

const CHANGED = "Warning: it has changed since it was shown.";
const UNCHECKED = "Warning: its whole value could not be compared, so other clients may have written to it.";

function differs(seen, now) {
  return !seen || ["kind", "content", "size", "value", "groups", "etag", "deadline"].some((fact) => seen[fact] !== now[fact]);
}

function confirm(key, { kind, content }, warning) {
  const consequence = `This ${kind} of ${content} is deleted from every replica${kind === "stream" ? ", with its consumer groups" : ""}. Only a backup can bring it back.`;
  return ask("Delete this key?", [consequence, warning && h("strong", null, warning)], "Delete", visible(key.name));
}

/** Delete a key atomically, unless its value no longer has this ETag. Resolve to whether it is gone. */
async function deleteIfMatch(key, etag) {
  const [{ status, detail }] = await post(`./kv:batch?db=${key.db}`, [{ delete: asArgument(key.name), if_match: etag }]);
  if (![204, 404, 412].includes(status)) throw new Error(detail);
  return status !== 412;
}

/**
 * Ask, and delete the key; resolve to whether it was deleted. `seen` are the facts that were shown, and
 * `describe` reads the current ones. Without scripts, the last comparison and the DEL are separate commands.
 *
 * A user who has accepted the warning is asked again only if the type changes, or a busy key could never be deleted.
 */
export async function deleteKey(key, seen, describe, mayRunScripts) {
  let confirmed = null; // the kind and the warning of the last dialog
  let hasChanged = false;
  for (let now = await describe(); now; now = await describe()) {
    hasChanged ||= differs(seen, now);
    if (confirmed?.kind !== now.kind || confirmed.hasChanged !== hasChanged) {
      if (!(await confirm(key, now, hasChanged ? CHANGED : !now.etag && UNCHECKED))) return false;
      confirmed = { kind: now.kind, hasChanged };
    } else if (hasChanged || !now.etag || !mayRunScripts) {
      await key.run("DEL", key.name);
      return true;
    } else if (await deleteIfMatch(key, now.etag)) return true;
    else hasChanged = true;
  }
  return false;
}
