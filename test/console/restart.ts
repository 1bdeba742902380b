import { test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { stepwise } from './support/handlers.ts';
import { expectText, expectTexts, named } from './support/page.ts';

/** A restart of the broker that serves the console. */
export function testRestart(fixture: ConsoleFixture): void {
  test('an open page reports a lost connection, recovers, and resumes its stream without a gap or a duplicate', async () => {
    const { own, brokers } = fixture;
    const { handler, advance } = stepwise(['<1>', '<2>', '<3>']);
    await own.work('writer', handler);
    const page = await fixture.open('task', await own.publish('writer', 'story'));
    const output = named(page, 'region', 'Output');
    const chunks = output.getByText(/<\d>/);
    await expectTexts(chunks, ['<1>']);

    await brokers.near.stop();
    try {
      advance();
      await expectText(page.getByRole('alert'), 'Connection lost.');
      await expectText(output, '<1>', 'The output is interrupted');
    } finally {
      await brokers.near.start();
    }
    await expectTexts(chunks, ['<1><2>']);
    await expectTexts(page.getByRole('alert').or(output.getByText('interrupted')), []);
    advance();
    advance();
    await expectText(named(page, 'region', 'Status'), 'succeeded');
    await expectTexts(chunks, ['<1><2><3>']);
  });
}
