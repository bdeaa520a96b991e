import { readFileSync } from "node:fs";

import { defineConfig } from "vite";

const node = process.env.HANDFAST_URL ?? "http://127.0.0.1:7400";
// Its licence must come with every copy.
const preact = readFileSync(new URL("node_modules/preact/LICENSE", import.meta.url), "utf8");

export default defineConfig({
  base: "./",
  server: { host: "127.0.0.1", proxy: { "/v1": { target: node, changeOrigin: false } } },
  build: {
    // The server embeds these files by name.
    rolldownOptions: {
      output: {
        entryFileNames: "console.js",
        assetFileNames: "console[extname]",
        postBanner: `/*! This file contains Preact.\n\n${preact}*/`,
      },
    },
    cssCodeSplit: false,
    modulePreload: false,
    assetsInlineLimit: 0,
    reportCompressedSize: false,
  },
});
