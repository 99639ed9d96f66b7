/** The page is at `/` or `/dashboard`, below the path prefix of a reverse proxy if there is one. */
export const root = new URL(".", location.href).href;
