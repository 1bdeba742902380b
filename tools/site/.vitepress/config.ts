import { join } from 'node:path';
import { slug } from 'github-slugger';
import { defineConfig } from 'vitepress';
import { repositoryLinks, writeLinkedSources } from '../links.ts';
import { sidebar } from '../navigation.ts';
import { BASE, HTML, PAGES } from '../paths.ts';
import { SEARCH } from '../search.ts';

export default defineConfig({
  title: 'AgentHub',
  description: 'A message broker for AI agents.',
  head: [['link', { rel: 'icon', href: `${BASE}logo.svg` }]],
  base: BASE,
  srcDir: PAGES,
  outDir: HTML,
  cacheDir: join(PAGES, '../cache'),
  // build.ts checks the links, together with their anchors.
  ignoreDeadLinks: true,
  buildEnd: writeLinkedSources,
  transformPageData({ relativePath, frontmatter }) {
    // The tables of this page need the room of the outline.
    if (relativePath === 'docs/reference/configuration.md') frontmatter['aside'] = false;
  },
  // The search index is one large chunk, which loads with the first search.
  vite: { build: { chunkSizeWarningLimit: Infinity } },
  markdown: {
    anchor: { slugify: (heading) => slug(heading) },
    languageAlias: { promql: 'text', haproxy: 'text' },
    // As on GitHub, braces are text: neither attributes nor Vue expressions.
    attrs: false,
    config(md) {
      md.use(repositoryLinks);
      // A wide table scrolls, instead of squeezing its sentences to one word a line.
      md.core.ruler.push('prose-cells', ({ tokens }) => {
        for (const [index, token] of tokens.entries()) {
          if (token.type === 'td_open' && tokens[index + 1]!.content.split(' ').length > 12)
            token.attrSet('class', 'prose');
        }
      });
      for (const name of ['text', 'code_inline', 'code_block']) {
        const render = md.renderer.rules[name]!;
        md.renderer.rules[name] = (...args) => render(...args).replaceAll('{{', '&#123;&#123;');
      }
    },
  },
  themeConfig: {
    logo: '/logo.svg',
    nav: [
      { text: 'Manual', link: '/docs/', activeMatch: '^/docs/' },
      { text: 'Python API', link: '/api/python/', activeMatch: '^/api/python/' },
      { text: 'TypeScript API', link: '/api/typescript/', activeMatch: '^/api/typescript/' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: sidebar(),
    notFound: { quote: 'The page may have moved. Search for its title.' },
    outline: [2, 3],
    search: { provider: 'local', options: SEARCH },
  },
});
