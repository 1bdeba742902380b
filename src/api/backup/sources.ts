import type { BulkOperations } from '../../broker/admin/bulk-operations.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Erasures } from '../../broker/erasure/erasures.ts';
import type { BrokerStatus } from '../../broker/queries/cluster/status.ts';
import type { Clock } from '../../std/clock.ts';
import type { MailboxControls } from '../controls/mailbox-controls.ts';
import type { Payloads } from '../payloads/payloads.ts';
import type { CardStore } from '../registry/card-store.ts';
import type { SigningKeys } from '../task-tokens/signing-key.ts';

/** What a backup reads, and a restore writes. */
export interface BackupSources {
  readonly broker: Pick<Broker, 'router' | 'log' | 'history' | 'shardMap' | 'cluster'>;
  readonly status: Pick<BrokerStatus, 'loss'>;
  readonly bulk: BulkOperations;
  readonly controls: MailboxControls;
  readonly payloads: Payloads;
  readonly erasures: Pick<Erasures, 'unfinished' | 'undoneBy' | 'markRestored'>;
  readonly cards: CardStore;
  readonly taskTokenKeys: SigningKeys;
  readonly webhookKeys: SigningKeys;
  readonly clock: Clock;
}
