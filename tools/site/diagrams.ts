import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import mermaid from 'mermaid';

const THEMES = { light: 'redux', dark: 'redux-dark' } as const;
const BLOCK = /^( *)```mermaid\n(.*?)^\1```$/gms;
/** A diagram that would have to shrink further scrolls instead, so that its labels stay readable. */
const MIN_SCALE = 0.6;

/** Replaces each Mermaid block with a light and a dark SVG file beside the page. Rejects if a block is invalid. */
export async function withDiagrams(markdown: string, page: string): Promise<string> {
  for (const [block, indent = '', source = ''] of markdown.matchAll(BLOCK)) {
    let images = '';
    for (const [mode, theme] of Object.entries(THEMES)) {
      mermaid.initialize({
        theme,
        sequence: { mirrorActors: false, width: 80, actorMargin: 16, diagramMarginX: 8 },
      });
      const { svg } = await mermaid.render('diagram', source).catch((cause: unknown) => {
        throw new Error(`Correct this Mermaid diagram in ${basename(page)}:\n${source}`, { cause });
      });
      const file = `diagram-${hash('sha1', svg)}.svg`;
      writeFileSync(join(dirname(page), file), svg);
      const [, , width = 0, height = 0] = /viewBox="([^"]+)"/
        .exec(svg)![1]!
        .split(' ')
        .map((size) => Math.ceil(Number(size)));
      const alt = source.replace(/[&"<>\n]/g, (character) => `&#${character.charCodeAt(0)};`);
      images += `<img class="for-${mode}" src="./${file}" alt="${alt}" width="${width}" height="${height}" style="min-width: ${width * MIN_SCALE}px">`;
    }
    markdown = markdown.replace(block, () => `${indent}<div class="diagram">${images}</div>\n`);
  }
  return markdown;
}
