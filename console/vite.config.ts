import { appendFileSync, readFileSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { brotliCompressSync, gzipSync } from 'node:zlib';
import type { Plugin } from 'vite';
import { defineConfig } from 'vite';

export default defineConfig({
  // Relative URLs let a proxy serve the console under any path prefix.
  base: './',
  plugins: [fontLicense(), precompress()],
  build: {
    // The Content Security Policy allows no `data:` URLs.
    assetsInlineLimit: 0,
    // In kB before compression. One script suffices, because the broker serves it compressed.
    chunkSizeWarningLimit: 600,
    // Packages build into the broker's dist/, which Vite would not empty by default.
    emptyOutDir: true,
    license: { fileName: 'licenses.md' },
    // React libraries start their modules with "use client", which matters only for server components.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
  server: { proxy: { '^/(v1/|sso\\.json)': 'http://127.0.0.1:8080' } },
});

/** Adds the license of the font. Vite lists only the packages whose scripts it bundles. */
function fontLicense(): Plugin {
  const font = '@fontsource-variable/inter';
  return {
    name: 'font-license',
    writeBundle({ dir = '' }) {
      const license = readFileSync(join(import.meta.dirname, 'node_modules', font, 'LICENSE'), 'utf8');
      appendFileSync(join(dir, 'licenses.md'), `\n## ${font} (OFL-1.1)\n\n${license}`);
    },
  };
}

/** Writes a `.br` and a `.gz` file beside each text file, so that the broker spends no time on compression. */
function precompress(): Plugin {
  return {
    name: 'precompress',
    async writeBundle({ dir = '' }, bundle) {
      for (const name of Object.keys(bundle).filter((each) => /\.(css|html|js|md|svg)$/.test(each))) {
        const path = join(dir, name);
        const content = await readFile(path);
        await writeFile(`${path}.br`, brotliCompressSync(content));
        await writeFile(`${path}.gz`, gzipSync(content, { level: 9 }));
      }
    },
  };
}
