/** Polling for the data of a page, for as long as that page is shown. */

/** Calls `refresh` repeatedly while the tab is visible. Returns a function that ends this. */
export function poll(refresh: () => Promise<void>, everyMs: number): () => void {
  let isActive = true;
  const next = async (): Promise<void> => {
    if (!isActive) return;
    if (!document.hidden) await refresh();
    setTimeout(() => void next(), everyMs);
  };
  void next();
  return () => (isActive = false);
}
