/** Web worker that computes the layout off the main thread. */

import { layOut, type Task } from "./layout.js";

onmessage = ({ data }: MessageEvent<{ readonly id: number; readonly task: Task }>) => {
  postMessage({ id: data.id, places: layOut(data.task) });
};
