import { significant } from '../output/format.ts';

/** A line of a chart. */
export interface Series {
  readonly name: string;
  readonly points: readonly (readonly [x: number, y: number])[];
}

/** A chart of lines over a common axis. */
export interface Chart {
  readonly title: string;
  readonly x: string;
  readonly y: string;
  readonly logX?: boolean;
  readonly series: readonly Series[];
}

export const WIDTH = 760;
const HEIGHT = 400;
export const LEFT = 80;
export const RIGHT = 250;
export const TOP = 40;
const BOTTOM = 50;
/** Colours that colour-blind people can distinguish (Okabe and Ito, https://jfly.uni-koeln.de/color/). */
export const COLOURS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#e69f00', '#56b4e9', '#000000'];

/** Longer lines have no markers, and only some of their x values are labelled. */
const MAX_MARKERS = 40;
const MAX_LABELS = 10;

/** Draws charts below each other, in one picture. */
export function drawAll(charts: readonly Chart[]): string {
  const parts = charts.map((chart, index) =>
    drawLines(chart).replace('<svg ', `<svg y="${index * HEIGHT}" height="${HEIGHT}" `),
  );
  const box = `viewBox="0 0 ${WIDTH} ${HEIGHT * charts.length}"`;
  return `<svg xmlns="http://www.w3.org/2000/svg" ${box}>\n${parts.join('')}</svg>\n`;
}

/** The opening tag and the background of a picture. */
export function svgHeader(height: number): string[] {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${WIDTH}" height="${height}" fill="#fff"/>`,
  ];
}

/** A text element. */
export function text(x: number, y: number, anchor: string, content: string): string {
  return `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" text-anchor="${anchor}">${escape(content)}</text>`;
}

/** Draws a line chart. The vertical axis starts at 0. */
export function drawLines(chart: Chart): string {
  const points = chart.series.flatMap((series) => series.points);
  const scale = (x: number): number => (chart.logX ? Math.log10(Math.max(x, 1)) : x);
  const xs = points.map(([x]) => scale(x));
  // Not spread into Math.max: after half a day there are more points than a call can have arguments.
  const low = xs.reduce((min, x) => Math.min(min, x), Infinity);
  const high = xs.reduce((max, x) => Math.max(max, x), -Infinity);
  const top = niceCeiling(points.reduce((max, [, y]) => Math.max(max, y), 0));
  const right = WIDTH - RIGHT;
  const bottom = HEIGHT - BOTTOM;
  const px = (x: number): number =>
    LEFT + (high === low ? 0.5 : (scale(x) - low) / (high - low)) * (right - LEFT);
  const py = (y: number): number => bottom - (y / top) * (bottom - TOP);
  const parts = [
    ...svgHeader(HEIGHT),
    text(LEFT, TOP - 18, 'start', `${chart.title} (${chart.y})`),
    text((LEFT + right) / 2, HEIGHT - 12, 'middle', chart.x),
  ];
  for (let step = 0; step <= 4; step++) {
    const y = (top * step) / 4;
    parts.push(
      `<path d="M${LEFT} ${py(y).toFixed(1)}H${right}" stroke="#ddd"/>`,
      text(LEFT - 8, py(y) + 4, 'end', significant(y)),
    );
  }
  for (const x of labelledTicks([...new Set(points.map(([x]) => x))]))
    parts.push(text(px(x), bottom + 18, 'middle', significant(x)));
  for (const [index, series] of chart.series.entries()) {
    const colour = COLOURS[index % COLOURS.length]!;
    const line = series.points.map(([x, y]) => `${px(x).toFixed(1)},${py(y).toFixed(1)}`);
    parts.push(
      `<polyline points="${line.join(' ')}" fill="none" stroke="${colour}" stroke-width="2"/>`,
      ...(series.points.length > MAX_MARKERS ? [] : series.points).map(
        ([x, y]) => `<circle cx="${px(x).toFixed(1)}" cy="${py(y).toFixed(1)}" r="3" fill="${colour}"/>`,
      ),
      `<rect x="${right + 16}" y="${TOP + index * 20}" width="12" height="12" fill="${colour}"/>`,
      text(right + 34, TOP + 10 + index * 20, 'start', series.name),
    );
  }
  return [...parts, '</svg>', ''].join('\n');
}

/** The x values to label: all, or a selection if there are many. */
function labelledTicks(xs: readonly number[]): readonly number[] {
  const step = Math.ceil(xs.length / MAX_LABELS);
  return xs.length > MAX_MARKERS ? xs.filter((_, index) => index % step === 0) : xs;
}

/** Rounds up to 1, 2, 2.5, 5 or 10 times a power of ten. */
function niceCeiling(value: number): number {
  if (!(value > 0)) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 2.5, 5, 10].find((step) => step * power >= value) ?? 10);
}

/** Escapes text for XML. */
export function escape(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}
