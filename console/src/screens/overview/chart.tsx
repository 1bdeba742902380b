import type { ReactNode } from 'react';
import { useEffect, useRef, useState } from 'react';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import type { Overview } from '../../api/types.ts';
import { Panel } from '../../components/page.tsx';

const HEIGHT = 170;
const MIN_RANGE_SECONDS = 60;

type Sample = Overview['samples'][number];

/** A line of a chart. Its color must suit both themes. */
export interface Series {
  readonly field: Exclude<keyof Sample, 'at'>;
  readonly label: string;
  readonly color: string;
}

interface ChartProps {
  readonly title: string;
  readonly samples: readonly Sample[];
  readonly series: readonly Series[];
  readonly format: (value: number) => string;
  /** Whether the samples lack some brokers. */
  readonly isPartial: boolean;
}

/** A time series chart. Its legend has the values under the pointer, or else the latest ones. */
export function Chart({ title, samples, series, format, isPartial }: ChartProps): ReactNode {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [pointed, setPointed] = useState<number>();
  useEffect(() => {
    const element = container.current!;
    const options = plotOptions(series, format, setPointed);
    const chart = new uPlot({ ...options, width: element.clientWidth, height: HEIGHT }, [[]], element);
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [series, format]);
  useEffect(() => {
    plot.current!.setData([
      samples.map(({ at }) => Date.parse(at) / 1000),
      ...series.map(({ field }) => samples.map((sample) => sample[field] ?? null)),
    ]);
  }, [samples, series]);
  const sample = isPartial ? undefined : samples.at(pointed ?? -1);
  return (
    <Panel title={isPartial ? `${title} (incomplete)` : title}>
      <ul className="legend">
        {series.map(({ field, label, color }) => {
          const value = sample?.[field];
          return (
            <li key={field}>
              <i style={{ background: color }} />
              <span className="muted">{label}</span>{' '}
              <strong>{value === undefined ? '–' : format(value)}</strong>
            </li>
          );
        })}
      </ul>
      <div ref={container} style={{ height: HEIGHT }} role="img" aria-label={`${title} over time`} />
    </Panel>
  );
}

function plotOptions(
  series: readonly Series[],
  format: (value: number) => string,
  onPoint: (index: number | undefined) => void,
): Omit<uPlot.Options, 'width' | 'height'> {
  const axis = { stroke: '#80879a', font: '11px Inter, system-ui, sans-serif', ticks: { show: false } };
  return {
    legend: { show: false },
    // Half of a time label can lie beyond the end of the axis.
    padding: [8, 26, 0, 0],
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
    scales: {
      x: { range: (_plot, first, last) => [Math.min(first, last - MIN_RANGE_SECONDS), last] },
      y: { range: (_plot, _min, max) => [0, Math.max(1, max * 1.1)] },
    },
    axes: [
      { ...axis, grid: { show: false }, size: 24, space: 56, values: (_plot, ticks) => ticks.map(clockTime) },
      {
        ...axis,
        grid: { stroke: '#80879a26', width: 1 },
        size: 48,
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...series.map(({ color }, index) => ({
        stroke: color,
        ...(index === 0 && { fill: `${color}14` }),
        width: 1.75,
        points: { show: false },
      })),
    ],
  };
}

function clockTime(seconds: number): string {
  const timeStyle = seconds % 60 === 0 ? 'short' : 'medium';
  return new Date(seconds * 1000).toLocaleTimeString(undefined, { timeStyle, hourCycle: 'h23' });
}
