import { parseUploadId } from '../../broker/payloads/upload-format.ts';
import type { Clock } from '../../std/clock.ts';
import type { BackupItem } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { bytes, count } from '../output/format.ts';
import type { Output } from '../output/output.ts';
import { note } from '../output/output.ts';
import { Progress } from '../output/progress.ts';
import type { Terminal } from '../terminal.ts';
import { isLastPart } from './payloads.ts';

/** The interval of progress lines in a log, in milliseconds. */
const LINE_MS = 5000;

/** Counts the items of a backup or a restore, and shows the progress: a bar on a terminal, and otherwise lines. */
export class Tally implements Disposable {
  readonly counts = { tasks: 0, results: 0, deadLetters: 0, records: 0, cards: 0, payloads: 0, damaged: 0 };
  bytes = 0;
  /** The items that a restore has ignored, because the target has or had them. They are in no other count. */
  known = 0;
  #startedAt = '';
  readonly #screen: Terminal['stderr'];
  readonly #clock: Clock;
  readonly #label: string;
  #bar: Progress | undefined;
  #lineAt: number;

  constructor(screen: Terminal['stderr'], clock: Clock, label: string) {
    this.#screen = screen;
    this.#clock = clock;
    this.#label = label;
    this.#lineAt = clock.elapsed();
  }

  /** The number of tasks, results and dead letters. */
  get entries(): number {
    return this.counts.tasks + this.counts.results + this.counts.deadLetters;
  }

  add({ item }: BackupItem): void {
    const { counts } = this;
    if (item.case === 'startedAtMs') this.#startedAt = new Date(Number(item.value)).toISOString();
    else if (item.case === 'record') counts.records++;
    else if (item.case === 'card') counts.cards++;
    else if (item.case === 'damage') counts.damaged++;
    else if (item.case === 'payload' && isLastPart(item.value) && parseUploadId(item.value.ref!.id))
      counts.payloads++;
    if (item.case !== 'task') return;
    // A cancelled sub-task that stays for a replay of its root is listed nowhere as a dead letter.
    if (item.value.content.case === 'result' || item.value.deadReason === 'cancelled') counts.results++;
    else if (item.value.deadReason === '') counts.tasks++;
    else counts.deadLetters++;
  }

  /** @param share from 0 to 1, or `undefined` if the total is unknown */
  show(share: number | undefined): void {
    const percent = Math.floor(100 * Math.min(share ?? 0, 0.99));
    const text = `${count(this.entries)} tasks and results, ${count(this.counts.records)} records, ${bytes(this.bytes)}`;
    if (this.#screen.isTTY === true && share !== undefined)
      return (this.#bar ??= new Progress(this.#screen, this.#label, 100)).update(percent, text);
    if (this.#clock.elapsed() - this.#lineAt < LINE_MS) return;
    this.#lineAt = this.#clock.elapsed();
    note(this.#screen, `${this.#label}: ${share === undefined ? '' : `${percent} %, `}${text}`);
  }

  /** Ends the progress, and prints the totals. Only JSON repeats the warnings. */
  report(output: Output, file: string, warnings: readonly string[]): void {
    this[Symbol.dispose]();
    const { counts, known } = this;
    output.item(
      {
        file,
        startedAt: this.#startedAt,
        bytes: this.bytes,
        ...counts,
        ...(known > 0 && { known }),
        warnings,
      },
      {
        file,
        'backup began': this.#startedAt,
        size: bytes(this.bytes),
        tasks: count(counts.tasks),
        results: count(counts.results),
        'dead letters': count(counts.deadLetters),
        'task records': count(counts.records),
        cards: count(counts.cards),
        'large payloads': count(counts.payloads),
        'already known': known > 0 ? count(known) : '',
        damaged: counts.damaged > 0 ? count(counts.damaged) : '',
      },
    );
  }

  [Symbol.dispose](): void {
    this.#bar?.[Symbol.dispose]();
    this.#bar = undefined;
  }
}
