// The load of a TypeScript client. Every client, also in Python, takes these arguments:
//
//   submit|work PORT WARM_UP TOTAL
//
// It prints "mark SECONDS CPU_SECONDS" after WARM_UP tasks and after TOTAL tasks. A worker runs until it is stopped.

export const slots = 64;
export const [mode, port] = process.argv.slice(2);

export interface Input {
  index: number;
  text: string;
}

const [warmUp, total] = process.argv.slice(4).map(Number);
const text = "x".repeat(1024);
let counted = 0;

function count(): void {
  counted++;
  if (counted !== warmUp && counted !== total) return;
  const { user, system } = process.cpuUsage();
  console.log(`mark ${performance.now() / 1000} ${(user + system) / 1e6}`);
}

export function handle(input: Input): number {
  count();
  return input.index;
}

export async function submitAll(submit: (input: Input) => Promise<unknown>): Promise<void> {
  let next = 0;
  await Promise.all(Array.from({ length: slots }, async () => {
    while (next < total) {
      await submit({ index: next++, text });
      count();
    }
  }));
}
