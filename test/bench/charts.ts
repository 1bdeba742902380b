import type { Chart } from '../../src/cli/bench/svg.ts';
import {
  COLOURS,
  drawLines,
  escape,
  LEFT,
  RIGHT,
  svgHeader,
  text,
  TOP,
  WIDTH,
} from '../../src/cli/bench/svg.ts';
import { significant } from '../../src/cli/output/format.ts';

/** A chart of bars, in named groups. */
export interface Bars {
  readonly title: string;
  readonly unit: string;
  readonly groups: readonly {
    readonly name: string;
    readonly bars: readonly { readonly name: string; readonly value: number; readonly ours: boolean }[];
  }[];
}

const ROW_HEIGHT = 22;
/** The average width of a character of a label, with some room for wide fonts. */
const CHARACTER_WIDTH = 7;

/** Draws the chart as SVG. */
export function draw(chart: Chart | Bars): string {
  return 'groups' in chart ? drawBars(chart) : drawLines(chart);
}

function drawBars({ title, unit, groups }: Bars): string {
  const max = Math.max(...groups.flatMap(({ bars }) => bars.map(({ value }) => value)), 1e-9);
  const rows = groups.reduce((sum, { bars }) => sum + bars.length + 1.5, 0);
  const height = TOP + rows * ROW_HEIGHT + 10;
  const longest = Math.max(...groups.flatMap(({ bars }) => bars.map(({ name }) => name.length)));
  const [left, right] = [Math.max(RIGHT, longest * CHARACTER_WIDTH), WIDTH - LEFT];
  const parts = [...svgHeader(height), text(10, TOP - 18, 'start', `${title} (${unit})`)];
  let y = TOP;
  for (const { name, bars } of groups) {
    y += ROW_HEIGHT;
    parts.push(`<text x="10" y="${y - 6}" font-weight="bold">${escape(name)}</text>`);
    for (const bar of bars) {
      const width = Math.max(1, (bar.value / max) * (right - left));
      const colour = bar.ours ? COLOURS[0]! : '#999999';
      parts.push(
        text(left - 8, y + 13, 'end', bar.name),
        `<rect x="${left}" y="${y}" width="${width.toFixed(1)}" height="${ROW_HEIGHT - 6}" fill="${colour}"/>`,
        text(left + width + 6, y + 13, 'start', significant(bar.value)),
      );
      y += ROW_HEIGHT;
    }
    y += ROW_HEIGHT / 2;
  }
  return [...parts, '</svg>', ''].join('\n');
}
