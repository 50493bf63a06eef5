// A line chart over time. The pointer and the arrow keys select the moment that the legend shows.

/** @import { Point } from "./types.js" */

import { h, patch, svg } from "./dom.js";
import { clock } from "./format.js";

const HEIGHT = 132;
const [LEFT, RIGHT, TOP, BOTTOM] = [56, 6, 8, 22];

/** @param {number} value Rounded up so that its half is a round number too. */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 3, 4, 6, 8].find((step) => step * unit >= value) ?? 10) * unit;
}

export class Chart {
  element = h("figure", { class: "chart" });
  #caption = h("figcaption");
  #plot = h("div", { class: "plot", tabindex: 0, role: "img" });
  /** @type {Point[]} */
  #points = [];
  #window = { from: 0, to: 1, stepMs: 1 };
  /** @type {number | undefined} */
  #selectedMs;
  #spec;

  /** @param {{ title: string, format: (value: number) => string, lines: [field: string, name: string][] }} spec */
  constructor(spec) {
    this.#spec = spec;
    this.element.append(this.#caption, this.#plot);
    this.#plot.onpointermove = ({ clientX }) => {
      const { left, width } = this.#plot.getBoundingClientRect();
      const { from, to } = this.#window;
      this.#select(from + ((clientX - left - LEFT) / (width - LEFT - RIGHT)) * (to - from));
    };
    this.#plot.onpointerleave = this.#plot.onblur = () => this.#select(undefined);
    this.#plot.onkeydown = ({ key }) => {
      const steps = Number(key === "ArrowRight") - Number(key === "ArrowLeft");
      if (steps) this.#select((this.#selected()?.unix_ms ?? 0) + steps * this.#window.stepMs);
    };
  }

  /**
   * @param {Point[]} points
   * @param {{ from: number, to: number, stepMs: number }} window
   */
  update(points, window) {
    this.#points = points.filter((point) => point.unix_ms >= window.from);
    this.#window = window;
    this.#draw();
  }

  /** @param {number | undefined} unixMs */
  #select(unixMs) {
    this.#selectedMs = unixMs;
    this.#draw();
  }

  #selected() {
    const distance = (/** @type {Point} */ point) => Math.abs(point.unix_ms - (this.#selectedMs ?? this.#window.to));
    return this.#points.toSorted((a, b) => distance(a) - distance(b))[0];
  }

  #draw() {
    const { title, format, lines } = this.#spec;
    const { from, to } = this.#window;
    const width = Math.max(this.#plot.clientWidth, 200);
    const highest = Math.max(0, ...lines.flatMap(([field]) => this.#points.map((point) => point[field] ?? 0)));
    const top = ceiling(highest || 1);
    const x = (/** @type {number} */ ms) => Number((LEFT + ((ms - from) / (to - from)) * (width - LEFT - RIGHT)).toFixed(1));
    const y = (/** @type {number} */ value) => Number((HEIGHT - BOTTOM - (value / top) * (HEIGHT - BOTTOM - TOP)).toFixed(1));
    const selected = this.#selected();
    const text = (/** @type {string} */ field) => (typeof selected?.[field] === "number" ? format(selected[field]) : "–");

    const line = (/** @type {[string, string]} */ [field], /** @type {number} */ index) => {
      // A step without a measurement interrupts the line.
      /** @type {[number, number][][]} */
      const runs = [[]];
      for (const point of this.#points) {
        const value = point[field];
        if (typeof value === "number") runs.at(-1)?.push([x(point.unix_ms), y(value)]);
        else runs.push([]);
      }
      const paths = runs.filter((run) => run.length).map((run) => ({ d: `M${run.join("L")}h0`, start: run[0]?.[0] }));
      const value = selected?.[field];
      return svg("g", { class: `series-${index}` },
        svg("path", { class: "area", d: paths.map(({ d, start }) => `${d}V${y(0)}H${start}Z`).join("") }),
        svg("path", { class: "line", d: paths.map(({ d }) => d).join("") }),
        selected && typeof value === "number" && svg("circle", { cx: x(selected.unix_ms), cy: y(value), r: 2.5 }));
    };
    const tickMs = ([1, 2, 5, 10, 15].find((minutes) => (to - from) / (minutes * 60_000) <= (width - LEFT) / 64) ?? 30) * 60_000;
    const ticks = Array.from({ length: 61 }, (_, at) => (Math.ceil(from / tickMs) + at) * tickMs).filter((ms) => x(ms) < width - 18);
    const isSelecting = this.#selectedMs !== undefined && selected;

    patch(this.#caption, h("h3", {}, title, isSelecting && h("span", { class: "muted" }, ` at ${clock(selected.unix_ms)}`)),
      h("span", { class: "legend" }, lines.map(([field, name], index) => h("span", { class: `series-${index}` }, `${name} `, h("b", {}, text(field))))));
    const summary = lines.map(([field, name]) => `${name} ${text(field)}`).join(", ");
    this.#plot.ariaLabel = `${title} at ${selected ? clock(selected.unix_ms) : "no time"}: ${summary}. The highest value is ${format(highest)}.`;
    patch(this.#plot, svg("svg", { width, height: HEIGHT, "aria-hidden": "true" },
      svg("g", { class: "axis" },
        [0, top / 2, top].map((value) => [
          svg("line", { x1: LEFT, x2: width - RIGHT, y1: y(value), y2: y(value) }),
          svg("text", { x: LEFT - 8, y: y(value) + 4, "text-anchor": "end" }, highest || !value ? format(value) : ""),
        ]),
        ticks.map((ms) => svg("text", { x: x(ms), y: HEIGHT - 4, "text-anchor": "middle" }, clock(ms).slice(0, 5)))),
      lines.map(line).reverse(),
      isSelecting && svg("line", { class: "cursor", x1: x(selected.unix_ms), x2: x(selected.unix_ms), y1: TOP, y2: y(0) })));
  }
}
