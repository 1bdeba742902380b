import { highestLoad } from '../streams/highest-load.ts';
import type { Method } from './page.ts';
import { LIMIT, MAX_DELAY_MS } from './rows.ts';
import type { Figures } from './samples.ts';
import type { Measure, Setup } from './testbed.ts';

/** Where the first search for the most chats begins, for a broker with the usual limit. */
const CHATS_PER_BROKER = 48;

type SearchMethod = Pick<Method, 'phases' | 'confirmMs' | 'perDoubling'>;

/** Searches the most chats of each cluster, beginning near an earlier result. */
export class ChatSearch {
  private readonly showProgress: (text: string) => void;
  private readonly method: SearchMethod;
  /** The latest result for each workload and number of brokers, in chats per broker. */
  private readonly found = new Map<string, number>();

  constructor(showProgress: (text: string) => void, method: SearchMethod) {
    this.showProgress = showProgress;
    this.method = method;
  }

  /** With three replicas, it only repeats the load that one replica has reached. */
  async run({ workload, brokers, replicas, limit }: Setup, measureLoad: Measure): Promise<Figures> {
    const { phases, confirmMs, perDoubling } = this.method;
    const measure = async (chats: number, measureMs = phases.measureMs): Promise<Figures> => {
      const figures = await measureLoad(chats, { ...phases, measureMs });
      this.showProgress(`${chats} chats on ${brokers}: p50 ${Math.round(figures.p50)} ms`);
      return figures;
    };
    const keyOf = (size: number): string => `${workload} ${size}`;
    const perBroker = this.found.get(keyOf(brokers)) ?? this.found.get(keyOf(brokers / 2));
    const expected = perBroker === undefined ? undefined : Math.round(perBroker * brokers);
    const chats = Math.round((brokers * CHATS_PER_BROKER * limit) / LIMIT);
    if (replicas > 1) return measure(expected ?? chats);
    const confirm = (count: number): Promise<Figures> => measure(count, confirmMs);
    const keepsUp = ({ p50 }: Figures): boolean => p50 <= MAX_DELAY_MS;
    const highest = await highestLoad({ chats, perDoubling, measure, confirm, keepsUp }, expected);
    if (highest === undefined) throw new Error(`${brokers} brokers don't keep up with one chat`);
    this.found.set(keyOf(brokers), highest.users / brokers);
    return highest;
  }
}
