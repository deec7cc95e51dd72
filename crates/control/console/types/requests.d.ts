// Derives the type of each request from its path. tests/console/types.mjs generates the rest of this namespace.
declare namespace Api {
  type Method = "get" | "post" | "put" | "patch" | "delete";
  type Json<Part> = Part extends { content: { "application/json": infer Body } } ? Body : unknown;

  /** The paths that answer this method. */
  type Path<M extends Method> = { [P in keyof Paths]: Paths[P] extends Record<M, object> ? P : never }[keyof Paths];
  type RequestBody<M extends Method, P extends keyof Paths> = Paths[P][M] extends { requestBody: infer Part }
    ? Json<Part>
    : unknown;
  type ResponseBody<M extends Method, P extends keyof Paths> = Paths[P][M] extends { responses: { "2XX": infer Part } }
    ? Json<Part>
    : never;
}
