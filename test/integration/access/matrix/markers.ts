/** Names a piece of content, so that it is recognized in any response. */
export interface Marker {
  /** A row of `SEES`. */
  readonly content: string;
  /** The caller that has requested the task; `all` for content of a mailbox. */
  readonly owner: string;
  /** The state in which the task stays. */
  readonly state: string;
}

/** The text of a marker. It has no digits, which groups of dead letters would replace. */
export function mark(content: string, { owner, state } = { owner: 'all', state: 'any' }): string {
  return `MARK-${content}-${owner}-${state}-`;
}

/** The markers in a text, also inside base64. */
export function markersIn(text: string, depth = 2): Marker[] {
  const plain = [...text.matchAll(/MARK-(\w+)-(\w+)-(\w+)-/g)].map(
    ([, content, owner, state]) => ({ content, owner, state }) as Marker,
  );
  if (depth === 0) return plain;
  const decoded = (text.match(/[\w+/-]{24,}/g) ?? []).map((run) =>
    Buffer.from(run, 'base64').toString('latin1'),
  );
  return [...plain, ...decoded.flatMap((inner) => markersIn(inner, depth - 1))];
}
