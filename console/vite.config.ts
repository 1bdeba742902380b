import { defineConfig } from 'vite';

export default defineConfig({
  // Relative URLs let a proxy serve the console under any path prefix.
  base: './',
  build: {
    // The Content Security Policy allows no `data:` URLs.
    assetsInlineLimit: 0,
    license: { fileName: 'licenses.md' },
  },
  server: { proxy: { '/v1': 'http://127.0.0.1:8080' } },
});
