import type { Browser } from 'playwright-core';
import { chromium } from 'playwright-core';
import { findChromium } from '../../support/browser/chromium.ts';
import type { ReadyTime, Transfer } from '../console/browser.ts';
import { firstLoad, newWindow, recordPolls, timeScreen } from '../console/browser.ts';
import type { Site, Size } from '../console/data.ts';
import { withSite } from '../console/data.ts';
import type { Poll } from '../console/replay.ts';
import { Replay } from '../console/replay.ts';
import { SCREENS } from '../console/screens.ts';
import type { IdleCost, Turns } from '../console/throughput.ts';
import { idleCost, saturate } from '../console/throughput.ts';
import { median, short } from '../figures.ts';
import type { Report, Result, Table } from '../report.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';

const SMALL: Size = { mailboxes: 100, tasks: 100, deadLetters: 50, questions: 50, cards: 25 };

const FULL = {
  large: { mailboxes: 100_000, tasks: 1_000_000, deadLetters: 10_000, questions: 1000, cards: 500 },
  loads: 5,
  /** Longer than the longest interval of a poll. */
  recordMs: 16_500,
  warmUps: 30,
  idleMs: 8000,
  turns: 6,
  span: { warmMs: 400, measureMs: 2600 },
};
type Plan = typeof FULL;

const QUICK: Plan = {
  large: { mailboxes: 2000, tasks: 20_000, deadLetters: 200, questions: 50, cards: 25 },
  loads: 1,
  recordMs: 2500,
  warmUps: 1,
  idleMs: 1000,
  turns: 1,
  span: { warmMs: 200, measureMs: 800 },
};

const OPEN_SCREENS = SCREENS.filter(({ consoles }) => consoles > 0);

/** What was measured in Chromium. */
interface Browsed {
  readonly transfers: readonly Transfer[];
  readonly screens: readonly { name: string; small: ReadyTime[]; large: ReadyTime[] }[];
  /** The requests of all open consoles. */
  readonly polls: readonly Poll[];
}

/** What the open consoles cost one broker. */
interface Cost extends IdleCost, Turns {
  readonly size: Size;
}

/** Measures the size of the web console, how its screens scale, and what open consoles cost a broker. */
export function webConsole(rig: Rig): Promise<Report> {
  const plan = rig.quick ? QUICK : FULL;
  return withSite(rig, SMALL, (small) =>
    withSite(rig, plan.large, async (large) => {
      const browser = await chromium.launch({ executablePath: findChromium() });
      const browsed = await browse(rig, plan, browser, { small, large }).finally(() => browser.close());
      const { polls } = browsed;
      rig.showProgress('CPU time of the polls');
      const sites = [small, large];
      await Promise.all(sites.map(({ origin }) => new Replay(origin, polls).warmUp(plan.warmUps)));
      const idle = await Promise.all(sites.map((site) => idleCost(site, polls, plan.idleMs)));
      const costs: Cost[] = [];
      for (const [index, site] of sites.entries())
        costs.push({ size: site.size, ...idle[index]!, ...(await saturate(rig, site, polls, plan)) });
      return {
        text: method(plan, browser.version()),
        results: results(browsed, costs),
        tables: [transferTable(browsed), screenTable(browsed), costTable(costs)],
        charts: [],
        raw: { ...browsed, costs },
      };
    }),
  );
}

async function browse(
  rig: Rig,
  plan: Plan,
  browser: Browser,
  sites: Readonly<Record<'small' | 'large', Site>>,
): Promise<Browsed> {
  rig.showProgress('first load');
  const window = await newWindow(browser);
  const transfers = await firstLoad(window, sites.small.origin, SCREENS[0]!);
  const screens = SCREENS.map(({ name }) => ({ name, small: [] as ReadyTime[], large: [] as ReadyTime[] }));
  const page = await window.newPage();
  for (const { origin } of Object.values(sites)) await timeScreen(page, origin, SCREENS[1]!);
  for (let turn = 1; turn <= plan.loads; turn++) {
    rig.showProgress(`screens, turn ${turn} of ${plan.loads}`);
    for (const [index, screen] of SCREENS.entries())
      for (const size of turn % 2 === 1 ? (['small', 'large'] as const) : (['large', 'small'] as const))
        screens[index]![size].push(await timeScreen(page, sites[size].origin, screen));
  }
  await page.close();
  rig.showProgress('recording the polls');
  const recorded = await recordPolls(window, sites.small.origin, OPEN_SCREENS, plan.recordMs);
  const polls = [...recorded].flatMap(([{ consoles }, ofScreen]) =>
    Array.from({ length: consoles }, () => ofScreen).flat(),
  );
  return { transfers, screens, polls };
}

function method({ large, loads, turns, span, idleMs, warmUps }: Plan, version: string): string {
  const row = (name: string, { mailboxes, tasks, deadLetters, questions, cards }: Size): string =>
    `| ${[name, ...[mailboxes, tasks, tasks, deadLetters, questions, cards].map((count) => short(count))].join(' | ')} |`;
  const mix = OPEN_SCREENS.map(({ name, consoles }) => (consoles > 1 ? `${name} (${consoles})` : name));
  return `
Two brokers on the file log, without access control, and headless Chromium ${version}. Nine of ten mailboxes have an agent that
holds one task. The ended tasks were written directly into the history. The dead letters and questions are in 11 more mailboxes.

| broker | mailboxes | queued or running tasks | ended tasks | dead letters | questions | cards |
| --- | --- | --- | --- | --- | --- | --- |
${row('small', SMALL)}
${row('large', large)}

- **First load**: all responses for the Overview with an empty cache, as transferred, with headers. The goal is at most 250 KB.
- **Screens**: the time from the navigation to the first frame that shows the data and no loading placeholder, with the console's
  files in the cache. The time _after start-up_ leaves out loading and starting the scripts, as a click within the console does.
  Figures are medians of ${counted(loads, 'load')}, alternating between the brokers. The goal is a ratio of at most 2.
- **Ten consoles**: ${mix.join(', ')}.
  Ten browsers would take the broker's cores, so the requests of each screen are recorded in Chromium and replayed without it,
  by the console's rule: a request is repeated after its interval, or after ten times its response time if that is longer.
  As a warm-up, each request is first sent ${counted(warmUps, 'time')}.
  The load is that of [session throughput](native.md), in ${counted(turns, 'turn')} with and without the consoles, in alternating order.
  ${durations(span)} The ratio is the median of the ratios within each turn, and the
  goal is at least 0.95. The CPU share is what the requests add to a broker without load, over ${idleMs / 1000} s.
`;
}

function results({ transfers, screens }: Browsed, costs: readonly Cost[]): Result[] {
  const worst = (time: keyof ReadyTime): string => {
    const [screen] = screens.toSorted((a, b) => growth(b, time) - growth(a, time));
    return `${growth(screen!, time).toFixed(2)} × the time with ${SMALL.tasks} of each (${screen!.name})`;
  };
  return [
    { name: 'First load', value: `${kilobytes(transfers.reduce((sum, { bytes }) => sum + bytes, 0))} KB` },
    { name: `The screen that slows down most with ${nameOf(costs.at(-1)!.size)}`, value: worst('totalMs') },
    { name: 'The same after start-up', value: worst('screenMs') },
    ...costs.map((cost) => ({
      name: `Throughput with ten consoles, ${nameOf(cost.size)}`,
      value: `${median(ratios(cost)).toFixed(2)} × without; their requests take ${percent(cost.cpuShare)} of a core`,
    })),
  ];
}

function transferTable({ transfers }: Browsed): Table {
  return {
    title: 'First load',
    columns: ['response', 'KB'],
    rows: transfers.map(({ path, bytes }) => [`\`${path}\``, kilobytes(bytes)]),
  };
}

function screenTable({ screens }: Browsed): Table {
  return {
    title: 'Time until a screen is ready, in ms',
    columns: ['screen', 'small', 'large', 'ratio', 'small, after start-up', 'large, after start-up', 'ratio'],
    rows: screens.map((screen) => [
      screen.name,
      ...(['totalMs', 'screenMs'] as const).flatMap((time) => [
        medianTime(screen.small, time).toFixed(0),
        medianTime(screen.large, time).toFixed(0),
        growth(screen, time).toFixed(2),
      ]),
    ]),
  };
}

function costTable(costs: readonly Cost[]): Table {
  const rate = (runs: readonly Run[]): string => short(median(runs.map(({ perSecond }) => perSecond)));
  return {
    title: 'Ten open consoles',
    columns: ['broker', 'tasks/s without', 'tasks/s with', 'ratio', 'range', 'requests/s', 'CPU share'],
    rows: costs.map((cost) => [
      nameOf(cost.size),
      rate(cost.closed),
      rate(cost.open),
      median(ratios(cost)).toFixed(2),
      `${Math.min(...ratios(cost)).toFixed(2)} – ${Math.max(...ratios(cost)).toFixed(2)}`,
      cost.requestsPerSecond.toFixed(1),
      percent(cost.cpuShare),
    ]),
  };
}

function medianTime(times: readonly ReadyTime[], time: keyof ReadyTime): number {
  return median(times.map((each) => each[time]));
}

function growth({ small, large }: Browsed['screens'][number], time: keyof ReadyTime): number {
  return medianTime(large, time) / medianTime(small, time);
}

function ratios({ open, closed }: Turns): number[] {
  return open.map(({ perSecond }, turn) => perSecond / closed[turn]!.perSecond);
}

function nameOf({ mailboxes, tasks }: Size): string {
  return `${short(mailboxes)} mailboxes and ${short(tasks)} tasks`;
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

function kilobytes(bytes: number): string {
  return (bytes / 1000).toFixed(1);
}

function percent(share: number): string {
  return `${(100 * share).toFixed(1)} %`;
}
