import type { ReactNode } from 'react';
import type { Shard } from '../../api/types.ts';
import type { Tone } from '../../components/badge.tsx';
import { Panel } from '../../components/page.tsx';
import { Ago, useNow } from '../../components/time.tsx';
import { bytes, compact, number, plural } from '../../format.ts';

/** A shard counts as recently moved for this long. */
const RECENT_MS = 10 * 60_000;
const MAX_MOVES = 10;

interface ShardsProps {
  readonly shards: readonly Shard[];
}

/** The shards of each broker, with their numbers of tasks. */
export function ShardMap({ shards }: ShardsProps): ReactNode {
  const byOwner = [...Map.groupBy(shards, ({ owner }) => owner ?? '')].sort(([a], [b]) => a.localeCompare(b));
  return byOwner.map(([owner, owned]) => (
    <div key={owner} className="shards">
      <h3>{owner || 'No owner'}</h3>
      <ul aria-label={`Shards of ${owner || 'no broker'}`}>
        {owned.map((shard) => {
          const [tone, text] = conditionOf(shard);
          return (
            <li key={shard.shard} data-tone={tone} title={describe(shard)}>
              <strong>{shard.shard}</strong> <span>{text}</span>
            </li>
          );
        })}
      </ul>
    </div>
  ));
}

/** The shards that are moving, and those that have changed owners recently. */
export function Moves({ shards }: ShardsProps): ReactNode {
  const now = useNow();
  const moving = shards.filter(isMoving);
  const moved = shards
    .filter(
      (shard) => !isMoving(shard) && shard.epoch > 1 && now - Date.parse(shard.ownedSince ?? '') < RECENT_MS,
    )
    .sort((a, b) => b.ownedSince!.localeCompare(a.ownedSince!));
  return (
    <Panel title="Moves">
      {moving.length + moved.length === 0 && (
        <p className="muted">
          {shards.length > 0 && shards.every(({ ownedSince }) => ownedSince)
            ? 'No shard has moved in the last ten minutes.'
            : 'The moves are unknown until all brokers answer.'}
        </p>
      )}
      <ul>
        {moving.map(({ shard, owner, assigned }) => (
          <li key={shard}>
            Shard {shard} is moving {owner && `from ${owner}`} to {assigned}
          </li>
        ))}
        {moved.slice(0, MAX_MOVES).map(({ shard, owner, ownedSince }) => (
          <li key={shard}>
            Shard {shard} moved to {owner}{' '}
            <span className="muted">
              <Ago time={ownedSince} />
            </span>
          </li>
        ))}
        {moved.length > MAX_MOVES && (
          <li className="muted">and {plural(moved.length - MAX_MOVES, 'earlier move')}</li>
        )}
      </ul>
    </Panel>
  );
}

function isMoving({ owner, assigned }: Shard): boolean {
  return assigned !== undefined && assigned !== owner;
}

function conditionOf(shard: Shard): readonly [Tone, string] {
  if (shard.stalled) return ['danger', 'stalled'];
  if (isMoving(shard)) return ['warning', 'moving'];
  if (shard.owner === undefined) return ['danger', 'offline'];
  const { tasks, tasksPerSecond = 0 } = shard;
  if (tasks === undefined) return ['danger', 'no answer'];
  const tone = tasks > 0 || tasksPerSecond >= 0.1 ? 'info' : 'neutral';
  return [tone, `${compact(tasks)} ${tasks === 1 ? 'task' : 'tasks'}`];
}

function describe({ pool, mailboxes, tasksPerSecond, bytes: size, pinned }: Shard): string {
  const facts = [
    `Pool ${pool}`,
    mailboxes !== undefined && plural(mailboxes, 'mailbox'),
    tasksPerSecond !== undefined && `${number(tasksPerSecond)} tasks/s`,
    size !== undefined && bytes(size),
    pinned && `pinned to ${pinned}`,
  ];
  return facts.filter(Boolean).join(', ');
}
