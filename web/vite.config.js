import { defineConfig } from "vite";

const node = process.env.HANDFAST_URL ?? "http://127.0.0.1:7400";

export default defineConfig({
  base: "./",
  server: { host: "127.0.0.1", proxy: { "/v1": { target: node, changeOrigin: false } } },
  build: {
    // The server embeds these files by name.
    rolldownOptions: {
      output: { entryFileNames: "console.js", assetFileNames: "console[extname]" },
    },
    cssCodeSplit: false,
    modulePreload: false,
    assetsInlineLimit: 0,
    reportCompressedSize: false,
  },
});
