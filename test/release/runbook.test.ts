import { globSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { CURRENT, RELEASES } from './versions.ts';

test.each(RELEASES)('every runbook URL in the alerts of $name leads to a section', (release) => {
  const urls = globSync('charts/agenthub/alerts/*.yaml', { cwd: release.path() }).flatMap(
    (file) => release.read(file).match(/(?<=runbook_url: )\S+/g) ?? [],
  );
  expect(urls).not.toEqual([]);
  expect(urls.filter((url) => !leadsToSection(url))).toEqual([]);
});

/** The heading of an alert is one word, so its anchor is that word in lower case. */
function leadsToSection(url: string): boolean {
  const [page = '', anchor = ''] = url.split('#');
  return CURRENT.read(page).toLowerCase().includes(`\n## ${anchor}\n`);
}
