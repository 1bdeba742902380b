import { Recorded } from '../../core/erasure/recorded.ts';
import { noFindings } from '../../core/erasure/sweep.ts';
import { Unlinked } from '../../core/erasure/unlinked.ts';
import type { Clock } from '../../std/clock.ts';
import type { ErasureDocument } from '../../wire/documents/erasure-document.ts';
import type { ErasedIds } from './erased-ids.ts';
import type { ErasureDocuments } from './erasure-documents.ts';
import type { FindingBlobs } from './finding-blobs.ts';
import type { Scanner, SweepStores } from './scanner.ts';

/** How many blobs one call erases. */
const BLOB_BATCH = 1000;

const LOST_FINDINGS =
  'a part of the list of erased tasks was lost, so some of their sub-tasks, results or uploads may remain';

/** The dependencies of a {@link Deletion}. */
export interface DeletionOptions {
  readonly scanner: Pick<Scanner, 'share'>;
  readonly uploads: { erase(blobs: readonly string[]): Promise<void> };
  readonly erasedIds?: Pick<ErasedIds, 'key' | 'mark'>;
  readonly documents: ErasureDocuments;
  readonly blobs: Pick<FindingBlobs, 'read' | 'write'>;
  readonly clock: Clock;
  /** For tests: the digests in one sweep. */
  readonly sweepDigests?: number;
}

type Progress = NonNullable<ErasureDocument['progress']>;

/** Finds, cancels and deletes the tasks of one erasure. After an error, {@link run} can be called again. */
export class Deletion {
  readonly #options: DeletionOptions;
  readonly #id: string;
  readonly #recorded: Recorded;
  readonly #loadedParts = new Set<string>();
  /** The part of {@link #recorded} that is not durable yet. */
  #unsaved = noFindings();
  /** The hashed names of the deleted tasks whose ids are not marked yet. */
  readonly #unmarked = new Set<string>();
  /** Of the last round. */
  #unlinked = new Unlinked();

  constructor(id: string, options: DeletionOptions) {
    this.#id = id;
    this.#options = options;
    this.#recorded = new Recorded(options.sweepDigests);
  }

  /** Sweeps all stores until none has anything of the erasure. Resolves with whether the first round has found nothing. */
  async run(): Promise<boolean> {
    let rounds = 0;
    const { isDryRun } = await this.#options.scanner.share(async (sweepStores) => {
      let erasure = await this.#load();
      for (let isClean = false; !isClean && erasure.progress; rounds++) {
        const erased = await this.#round(erasure, erasure.progress, sweepStores);
        isClean = erased === 0 && !this.#hasUnsaved;
        // Once all schedules are cancelled, further tasks are new data, which could keep the erasure busy forever.
        erasure = await this.#save(rounds > 0 || isClean);
      }
      await this.#findParents(erasure, sweepStores);
      return erasure;
    });
    const { blobs } = this.#recorded;
    for (let at = 0; at < blobs.length && !isDryRun; at += BLOB_BATCH)
      await this.#options.uploads.erase(blobs.slice(at, at + BLOB_BATCH));
    return rounds <= 1;
  }

  /** What users should know about the tasks that were found, given that the `others` delete their tasks too. */
  warnings(others: readonly Deletion[] = []): string[] {
    const count = this.#recorded.withKeptParent(others.map((other) => other.#recorded));
    const { warnings } = this.#unlinked;
    if (count === 0) return warnings;
    const tasks = count === 1 ? '1 sub-task has' : `${count} sub-tasks have`;
    return [
      ...warnings,
      `${tasks} a parent that is not erased, and that keeps the results and questions it has received`,
    ];
  }

  get #hasUnsaved(): boolean {
    const { tasks, items, blobs } = this.#unsaved;
    return tasks.length + items.length + blobs.length > 0;
  }

  /** Reads what earlier runs have recorded, on any broker. */
  async #load(): Promise<ErasureDocument> {
    const { documents, blobs } = this.#options;
    const { progress } = await this.#save(false);
    let isLost = false;
    for (const part of progress?.parts ?? []) {
      if (this.#loadedParts.has(part.name)) continue;
      const findings = await blobs.read(part);
      if (findings) this.#recorded.add(findings);
      isLost ||= !findings;
    }
    const erasure = await documents.change(this.#id, ({ warnings }) =>
      isLost ? { warnings: [...new Set([...warnings, LOST_FINDINGS])] } : {},
    );
    for (const { name } of progress?.parts ?? []) this.#loadedParts.add(name);
    return erasure;
  }

  /** Returns the number of items that were deleted, or still have to be. */
  async #round(
    { namespace, isDryRun, deletedAtMs }: ErasureDocument,
    { selector, untilMs }: Progress,
    sweepStores: SweepStores,
  ): Promise<number> {
    const { erasedIds } = this.#options;
    let erased = 0;
    this.#unlinked = new Unlinked();
    for (const recorded of this.#recorded.lists()) {
      await sweepStores(
        { namespace, selector, untilMs, deletedAtMs, recorded, deletes: !isDryRun, idKey: erasedIds?.key },
        (findings) => {
          this.#recorded.add(findings, this.#unsaved);
          this.#unlinked.add(findings);
          erased += findings.erased;
          for (const name of findings.erasedNames ?? []) this.#unmarked.add(name);
        },
      );
    }
    await erasedIds?.mark([...this.#unmarked]);
    this.#unmarked.clear();
    return erased;
  }

  async #findParents({ namespace, progress }: ErasureDocument, sweepStores: SweepStores): Promise<void> {
    const recorded = this.#unlinked.parents;
    if (!progress || recorded === '') return;
    await sweepStores(
      { namespace, selector: progress.selector, untilMs: 0, recorded, deletes: false, listsStored: true },
      (findings) => this.#unlinked.addStored(findings),
    );
  }

  /** Makes the new findings durable, and updates the status. A dry run deletes nothing, so it can simply start again. */
  async #save(endsSelection: boolean): Promise<ErasureDocument> {
    const { documents, blobs, clock } = this.#options;
    const { tasks, unfinished } = this.#recorded;
    const needsPart = this.#hasUnsaved && (await documents.get(this.#id))?.isDryRun === false;
    const parts = needsPart ? [await blobs.write(this.#id, this.#unsaved)] : [];
    const erasure = await documents.change(this.#id, ({ progress, ...before }) => ({
      tasks: Math.max(before.tasks, tasks),
      unfinished: Math.max(before.unfinished, unfinished),
      progress: progress && {
        ...progress,
        untilMs: progress.untilMs || (endsSelection ? Math.ceil(clock.now()) : 0),
        parts: [...progress.parts, ...parts],
      },
    }));
    for (const { name } of parts) this.#loadedParts.add(name);
    this.#unsaved = noFindings();
    return erasure;
  }
}
