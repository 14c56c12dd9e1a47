// A line chart in SVG. It stretches with its box, so the labels are HTML.

import { h, svg } from "./dom.js";
import { duration } from "./format.js";

const WIDTH = 600;
const HEIGHT = 100;
export const SPANS_S = [15, 30, 60, 120, 300];

function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [1, 2, 4, 6, 8, 10].find((step) => step * unit >= value * 0.9999);
}

/** Draw a line chart. Each sample has a time `at` in ms; `series` maps a label to a function from a sample to a number, or null for a gap. */
export function chart(title, samples, series, format, least) {
  const lines = Object.entries(series).map(([label, of]) => ({ label, values: samples.map(of) }));
  const top = ceiling(Math.max(least, ...lines.flatMap((line) => line.values)));
  const end = samples.at(-1)?.at ?? 0;
  const span = SPANS_S.find((seconds) => seconds * 1000 >= end - (samples[0]?.at ?? 0));
  const x = (index) => (WIDTH * (1 - (end - samples[index].at) / (span * 1000))).toFixed(1);
  const y = (value) => (HEIGHT * (1 - value / top)).toFixed(1);
  const outline = (values) =>
    values.map((value, index) => {
      if (value === null) return "";
      const isJoined = index && values[index - 1] !== null && !samples[index].afterGap;
      return `${isJoined ? "L" : "M"}${x(index)} ${y(value)}h0`;
    }).join("");
  const legend = lines.map(({ label, values }, index) =>
    h(`span.series-${index}`, h("i"), `${label} `, h("b", values.at(-1) == null ? "–" : format(values.at(-1)))));
  const plot = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": title },
    svg("path", { class: "grid", d: [0, HEIGHT / 2, HEIGHT].map((level) => `M0 ${level}H${WIDTH}`).join("") }),
    lines.map(({ values }, index) => svg("path", { class: `series-${index}`, d: outline(values) })));
  return h("section.card.chart", h("h2", title), h("div.legend", legend),
    h("div.plot", h("div.y", [top, top / 2, 0].map((value) => h("span", format(value)))), plot,
      h("div.x", h("span", `${duration(span * 1000)} ago`), h("span", "now"))));
}
