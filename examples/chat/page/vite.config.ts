import { defineConfig } from 'vite';

export default defineConfig({
  base: './',
  // React libraries start their modules with "use client", which matters only for server components.
  build: { rolldownOptions: { checks: { moduleLevelDirective: false } } },
});
