// What the programs share: the login, and a way to look at the graph without the library under test.

import neo4j from "neo4j-driver";

export const login = {
  url: process.env.NEO4J_URI,
  username: process.env.NEO4J_USERNAME,
  password: process.env.NEO4J_PASSWORD,
};

export function connect(options) {
  return neo4j.driver(login.url, neo4j.auth.basic(login.username, login.password), options);
}

/** Run a statement, and return its rows as arrays. */
export async function query(statement) {
  const driver = connect({ disableLosslessIntegers: true });
  try {
    return (await driver.executeQuery(statement)).records.map((record) => [...record.values()]);
  } finally {
    await driver.close();
  }
}
