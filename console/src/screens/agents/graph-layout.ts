import { graphlib, layout } from '@dagrejs/dagre';

/** The size of a node in pixels. */
export const NODE = { width: 184, height: 40 };

/** The center of a node or a label. */
export interface Point {
  readonly x: number;
  readonly y: number;
}

/** Where the nodes and the edges of a graph are drawn. */
export interface Layout {
  readonly width: number;
  readonly height: number;
  readonly nodes: readonly (Point & { readonly name: string })[];
  /** In the order of the links. `path` is SVG path data. */
  readonly edges: readonly { readonly path: string; readonly label: Point }[];
}

/** Lays a graph out from left to right. */
export function layOut(links: readonly (readonly [from: string, to: string])[]): Layout {
  const names = [...new Set(links.flat())];
  // The library keeps nodes in plain objects, where a name such as `__proto__` would be no key.
  const idOf = (name: string): string => `n${names.indexOf(name)}`;
  const graph = new graphlib.Graph();
  graph.setGraph({ rankdir: 'LR', nodesep: 16, ranksep: 56, marginx: 4, marginy: 12 });
  for (const name of names) graph.setNode(idOf(name), { ...NODE });
  for (const [from, to] of links)
    graph.setEdge(idOf(from), idOf(to), { width: 32, height: 16, labelpos: 'c' });
  layout(graph);
  const { width, height } = graph.graph() as { width: number; height: number };
  const centerOf = (name: string): Point => graph.node(idOf(name)) as Point;
  return {
    width,
    height,
    nodes: names.map((name) => ({ name, x: centerOf(name).x, y: centerOf(name).y })),
    edges: links.map(([from, to]) => {
      const { points, x, y } = graph.edge(idOf(from), idOf(to)) as Point & { points: Point[] };
      if (from === to) return loopAt(centerOf(from));
      const between = points.slice(1, -1);
      const path = curve([
        sideOf(centerOf(from), between[0]!),
        ...between,
        sideOf(centerOf(to), between.at(-1)!),
      ]);
      return { path, label: { x, y } };
    }),
  };
}

/** The middle of the side of a node that faces a point. */
function sideOf({ x, y }: Point, facing: Point): Point {
  return { x: x + (Math.sign(facing.x - x) * NODE.width) / 2, y };
}

/** A curve that passes each point horizontally. */
function curve(points: readonly Point[]): string {
  const segments = points.slice(1).map(({ x, y }, index) => {
    const previous = points[index]!;
    const middle = (previous.x + x) / 2;
    return `C${middle},${previous.y} ${middle},${y} ${x},${y}`;
  });
  return `M${points[0]!.x},${points[0]!.y} ${segments.join(' ')}`;
}

/** The edge of an agent that sends tasks to its own mailbox. The library leaves room for it below the node. */
function loopAt({ x, y }: Point): Layout['edges'][number] {
  const bottom = y + NODE.height / 2;
  return {
    path: `M${x + 28},${bottom} C${x + 28},${bottom + 30} ${x - 28},${bottom + 30} ${x - 28},${bottom}`,
    label: { x, y: bottom + 22 },
  };
}
