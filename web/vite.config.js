import { svelte } from '@sveltejs/vite-plugin-svelte';
import { defineConfig } from 'vite';

const broker = process.env.QUEEN_URL ?? 'http://127.0.0.1:6632';

export default defineConfig({
  base: './', // works below any path of a reverse proxy
  plugins: [svelte({ configFile: false })],
  build: {
    assetsInlineLimit: 0,
    chunkSizeWarningLimit: 2000, // Swagger UI
    license: { fileName: 'assets/licenses.txt' },
    modulePreload: false,
    reportCompressedSize: false,
    rolldownOptions: { checks: { bundlerTimings: false } },
  },
  server: { proxy: { '/api': broker, '/auth': broker, '/openapi.json': broker } },
});
