// The consistent hash ring: each thin line is a virtual node, and each dot a partition.

import { s } from "../lib/dom.js";

const MIDDLE = 180;
const OUTER = 168;
const INNER = 146;
const DOTS = 120;

const at = (place, radius) => [
  (MIDDLE + radius * Math.sin(place * 2 * Math.PI)).toFixed(2),
  (MIDDLE - radius * Math.cos(place * 2 * Math.PI)).toFixed(2),
];

/**
 * Draw the response of /cluster/ring (null until loaded); positions run clockwise from 0 to 1. `leaders`
 * maps partitions to their current leaders, and `found` is the partition to highlight.
 */
export function drawRing(ring, leaders, nodes, found, middle) {
  const known = new Map(nodes.map((node) => [node.id, node]));
  const places = new Map(ring?.nodes.map((node) => [node.id, node.virtual_nodes]));
  const partitions = ring?.partitions ?? [];
  const size = partitions.length > 64 ? 3 : partitions.length > 16 ? 6 : 11;
  return s(
    "svg",
    { class: "ring", viewBox: "0 0 360 360", role: "img", "aria-label": "Hash ring with the leader of each partition" },
    nodes.map((node) => {
      const lines = (places.get(node.id) ?? []).map(
        (place) => `M${at(place, INNER).join(" ")}L${at(place, OUTER).join(" ")}`,
      );
      return s("path", { class: `token n${node.colour} ${node.up ? "" : "down"}`, d: lines.join("") });
    }),
    s("circle", { class: "orbit", cx: MIDDLE, cy: MIDDLE, r: DOTS }),
    partitions.map(({ partition, place }) => {
      const [x, y] = at(place, DOTS);
      const node = known.get(leaders.get(partition));
      const isFound = partition === found;
      return s(
        "g",
        { class: `dot ${node ? `n${node.colour}` : "none"} ${isFound ? "found" : ""}` },
        isFound && s("path", { class: "needle", d: `M${at(place, 70).join(" ")}L${at(place, INNER).join(" ")}` }),
        s("circle", { cx: x, cy: y, r: isFound ? size + 3 : size }),
        size > 10 && s("text", { x, y, dy: "0.35em" }, String(partition)),
        s("title", null, `partition ${partition}: ${node ? node.name : "no leader"}`),
      );
    }),
    middle.map((line, index) =>
      s("text", { class: index ? "under" : "over", x: MIDDLE, y: MIDDLE + index * 18 - (middle.length - 1) * 7 }, line),
    ),
  );
}
