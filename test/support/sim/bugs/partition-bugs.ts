import type { IngressOptions } from '../../../../src/broker/ingress/ingress.ts';
import { Ingress } from '../../../../src/broker/ingress/ingress.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import type { AddChild } from '../../../../src/broker/trees/child-codecs.ts';
import { ChildCreator } from '../../../../src/broker/trees/child-creator.ts';
import { namedPartition } from '../../../../src/core/placement/partition-id.ts';
import type { TreeNode } from '../../../../src/core/shard/tree-ledger.ts';
import { TreeLedger } from '../../../../src/core/shard/tree-ledger.ts';
import { NO_KEYS } from '../../../../src/wire/native/tasks/task-keys.ts';
import type { TaskScan } from '../../../../src/wire/native/tasks/task-scan.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace, together } from './planted.ts';

type IngressInternals = { readonly options: IngressOptions; readonly scan: TaskScan };
type Readdress = [id: string, ...rest: unknown[]];

/** Keeps tasks in their partitions. Otherwise the migrator would repair most of what a faulty ingress does. */
const withoutMigration = () =>
  replace(Migrator, 'destination', (_, original, args) => {
    const destination = original(...args) as { readonly mailbox: string } | undefined;
    return destination?.mailbox.includes('~') ? undefined : destination;
  });

/** The bugs, by description. */
export const PARTITION_BUGS: Readonly<Record<string, PlantedBug>> = {
  'the gateway chooses the partition instead of the id, so a repeat is not deduplicated': {
    plant: () =>
      together(
        withoutMigration(),
        replace<IngressInternals, Readdress>(Ingress, 'readdress', (self, original, [id, ...rest]) => {
          const isNamed = namedPartition(id) !== undefined;
          const chosen = isNamed ? self.options.namePartition(self.scan.mailbox, id.split('~')[0]!) : id;
          return original(chosen, ...rest);
        }),
      ),
    simulation: 'partitions',
    hint: 1,
    symptom: /~p\d+ .*(accepted twice|as new twice)/,
  },
  'a root recognizes a repeated sub-task only in the shard of its id': {
    plant: () =>
      replace<ChildCreator, [{ argument: AddChild }]>(ChildCreator, 'addLocally', (_, original, args) => {
        const { id, shard } = args[0].argument.node;
        const restore = replace(TreeLedger, 'find', (_ledger, find, name) => {
          const node = find(...name) as TreeNode | undefined;
          return node?.id === id && node.shard !== shard ? undefined : node;
        });
        try {
          original(...args);
        } finally {
          restore();
        }
      }),
    simulation: 'partitioned-trees',
    hint: 14,
    symptom: /by mistake/,
  },
  'an id that names a partition takes precedence over the serial key': {
    plant: () =>
      together(
        withoutMigration(),
        replace<IngressInternals, Readdress>(Ingress, 'readdress', ({ scan }, original, args) => {
          const { keys } = scan;
          if (namedPartition(args[0]) !== undefined) scan.keys = NO_KEYS;
          original(...args);
          scan.keys = keys;
        }),
      ),
    simulation: 'partitions',
    hint: 2,
    symptom: /with the same serial key/,
  },
};
