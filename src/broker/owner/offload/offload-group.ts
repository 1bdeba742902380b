import type { ShardState } from '../../../core/shard/state.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { GroupOptions } from '../options.ts';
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
    options: GroupOptions<'log' | 'cache'>,
    state: ShardState,
    { logWriter, readBarrier }: LogGroup,
  ) {
    const packReader = new PackReader(options);
    const packStore = new PackStore({ ...options, state, logWriter, packReader });
    this.packReader = packReader;
    this.contents = new TaskContents(state, packReader);
    this.offloader = new Offloader({ ...options, state, logWriter, readBarrier, packStore, packReader });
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
