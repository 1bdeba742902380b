import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import { Loaded } from '../../components/loaded.tsx';
import { compact, plural } from '../../format.ts';
import { href } from '../../route.ts';
import type { Edge } from './edges.ts';
import { ANONYMOUS, edgesOf } from './edges.ts';
import { layOut, NODE } from './graph-layout.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';

/** More edges would be unreadable. */
const MAX_EDGES = 30;

/** The graph of who sends work to whom. */
export function Graph(): ReactNode {
  const flows = usePolled('/v1/flows', {});
  const agents = usePolled('/v1/agents', { query: { pageSize: 500 } }, { intervalMs: 15_000 });
  return (
    <Loaded query={flows}>
      {({ flows, truncated }) => {
        const edges = edgesOf(flows, agents.data?.agents ?? []);
        if (edges.length === 0)
          return <p className="muted">No task has been sent in the last ten minutes.</p>;
        return (
          <>
            <Drawing edges={edges.slice(0, MAX_EDGES)} />
            {(truncated || edges.length > MAX_EDGES) && (
              <small>Only the busiest connections are shown.</small>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

function Drawing({ edges }: { readonly edges: readonly Edge[] }): ReactNode {
  // The layout depends on the order, which must not change with the counts.
  const sorted = edges.toSorted((a, b) => a.from.localeCompare(b.from) || a.to.localeCompare(b.to));
  const layout = layOut(sorted.map(({ from, to }) => [from, to]));
  const most = Math.max(...edges.map(({ tasks }) => tasks));
  return (
    <div className="graph">
      <div style={{ width: layout.width, height: layout.height }}>
        <svg width={layout.width} height={layout.height} aria-hidden>
          <marker
            id="arrow"
            viewBox="0 0 8 8"
            refX={8}
            refY={4}
            markerWidth={9}
            markerHeight={9}
            markerUnits="userSpaceOnUse"
            orient="auto"
          >
            <path d="M0,0 8,4 0,8z" />
          </marker>
          {layout.edges.map(({ path, label }, index) => (
            <g key={index}>
              <path d={path} strokeWidth={1 + (2 * sorted[index]!.tasks) / most} markerEnd="url(#arrow)" />
              <text {...label}>{compact(sorted[index]!.tasks)}</text>
            </g>
          ))}
        </svg>
        {layout.nodes.map(({ name, x, y }) => {
          const isMailbox = edges.some(({ to }) => to === name);
          const link = isMailbox
            ? href('agent', { mailbox: name })
            : href('tasks', { requester: name || undefined });
          const style = { ...NODE, left: x - NODE.width / 2, top: y - NODE.height / 2 };
          return (
            <a
              key={name}
              className={isMailbox ? 'node' : 'node requester'}
              href={link}
              title={name}
              style={style}
            >
              <bdi className="one-line">{visibleText(labelOf(name))}</bdi>
            </a>
          );
        })}
      </div>
      <ul aria-label="Connections">
        {edges.map(({ from, to, tasks }, index) => (
          <li key={index}>
            <UserText text={labelOf(from)} /> sent {plural(tasks, 'task')} to <UserText text={to} />
          </li>
        ))}
      </ul>
    </div>
  );
}

function labelOf(node: string): string {
  return node === ANONYMOUS ? '(anonymous)' : node;
}
