import type { ShardState } from '../../../core/shard/state.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { OwnerOptions } from '../options.ts';
import { Offloader } from './offloader.ts';
import { PackReader } from './pack-reader.ts';
import { PackStore } from './pack-store.ts';
import { TaskContents } from './task-contents.ts';

/** Moves payloads and events from memory into packs, and reads them back. */
export class OffloadGroup implements Lifecycle {
  readonly packReader: PackReader;
  readonly contents: TaskContents;
  readonly offloader: Offloader;

  constructor(
    options: Pick<OwnerOptions, 'shard' | 'log' | 'cache' | 'clock' | 'random' | 'logger' | 'metrics'>,
    state: ShardState,
    { journal, readBarrier }: LogGroup,
  ) {
    const { shard, log, cache, clock, random, logger, metrics } = options;
    const packReader = new PackReader({ shard, log, cache, clock, metrics });
    const packStore = new PackStore({ shard, log, state, journal, packReader, clock, logger, metrics });
    this.packReader = packReader;
    this.contents = new TaskContents(state, packReader);
    this.offloader = new Offloader({ state, journal, readBarrier, cache, packStore, packReader, random });
  }

  serve(): void {
    this.offloader.open();
  }

  housekeep(): void {
    this.offloader.housekeep();
  }

  leave(): void {
    this.offloader.close();
  }
}
