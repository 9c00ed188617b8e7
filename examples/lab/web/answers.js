// Answers the page's requests in place of the server. A worker does it, so that the page never stops drawing.

/** Runs in the worker. `program` is the address of the compressed program. */
function work(program) {
  const load = async () => {
    const { body } = await fetch(program);
    const bytes = await new Response(body.pipeThrough(new DecompressionStream('gzip'))).arrayBuffer();
    return (await WebAssembly.instantiate(bytes)).instance.exports;
  };
  const loaded = load();
  self.onmessage = async ({ data }) => {
    try {
      const { push, answer, start, length, memory } = await loaded;
      new TextEncoder().encode(data).forEach((byte) => push(byte));
      const status = answer();
      self.postMessage([new Uint8Array(memory.buffer, start(), length()).slice(), { status }]);
    } catch (error) {
      self.postMessage([JSON.stringify({ error: String(error) }), { status: 500 }]);
    }
  };
}

const source = `(${work})(${JSON.stringify(import.meta.resolve('lab.wasm'))})`;
const worker = new Worker(URL.createObjectURL(new Blob([source], { type: 'text/javascript' })));
/** The callbacks of waiting requests. The worker answers in the order of the questions. */
const waiting = [];
worker.onmessage = ({ data }) => waiting.shift()(new Response(...data));

window.fetch = (address) => {
  const { pathname, searchParams } = new URL(address, 'http://localhost');
  worker.postMessage([pathname.replace('/lab/', ''), ...searchParams.values()].join('\n'));
  return new Promise((resolve) => { waiting.push(resolve); });
};
