import { Part } from '@a2a-js/sdk';
import { expect, test } from '@jest/globals';
import { Artifacts } from '../../../src/wire/a2a/artifacts.ts';
import { artifactOf } from '../../../src/wire/a2a/messages.ts';
import { textPart } from '../../../src/wire/a2a/parts.ts';
import { ArtifactTracker } from '../../../src/sidecar/artifact-tracker.ts';
import fc from '../../support/fast-check.ts';

const updateOf = (id: string, part: Part, append: boolean) => ({
  artifact: artifactOf(id, part),
  append,
  lastChunk: false,
  metadata: undefined,
});

/** The content of each artifact, however its text is divided. */
function contentsOf(artifacts: Artifacts): object {
  const show = ({ content }: Part) => (content?.$case === 'text' ? content.value : `<${content?.value}>`);
  return Object.fromEntries(
    artifacts.list().map(({ artifactId, parts }) => [artifactId, parts.map(show).join('')]),
  );
}

test('a caller that misses updates has the content of the server after a snapshot, and a second snapshot adds nothing', () => {
  const part = fc.oneof(
    fc.string({ unit: fc.constantFrom('a', 'b', '😀'), maxLength: 3 }).map((text) => textPart(text)),
    fc.nat(2).map((data) => Part.fromJSON({ data })),
  );
  const updates = fc.array(fc.tuple(fc.constantFrom('x', 'y'), part, fc.boolean()));
  const property = fc.property(updates, updates, (streamed, missed) => {
    const [server, caller, before] = [new Artifacts(), new Artifacts(), new ArtifactTracker()];
    for (const fields of streamed) caller.apply(before.update(updateOf(...fields))!.update);
    for (const fields of [...streamed, ...missed]) server.apply(updateOf(...fields));
    const after = new ArtifactTracker(JSON.parse(JSON.stringify(before.fingerprints())));
    const changes = () => server.list().flatMap((artifact) => after.snapshot(artifact, false) ?? []);
    for (const { update } of changes()) caller.apply(update);
    expect(contentsOf(caller)).toEqual(contentsOf(server));
    expect(changes()).toEqual([]);
  });
  fc.assert(property, { numRuns: 300 });
});

test.each([
  ['joins the parts', 'one two three', ' three', true],
  ['rewrites the text', 'one TWO three', 'one TWO three', false],
])('if a server %s, only what the caller lacks is passed on', (_, whole, expected, append) => {
  const tracker = new ArtifactTracker();
  for (const text of ['one', ' two']) tracker.update(updateOf('x', textPart(text), true));
  expect(tracker.snapshot(artifactOf('x', textPart(whole)), false)).toMatchObject({
    update: { append },
    newParts: [textPart(expected)],
  });
});
