// Reads {document, payloads} from standard input. It parses the document, and validates the payloads
// of each type under the schemas of that type's messages.
const { readFileSync } = require("node:fs");
const { Parser } = require("@asyncapi/parser");
const Ajv = require("ajv");

async function main() {
  const { document, payloads } = JSON.parse(readFileSync(0, "utf8"));
  const parsed = await new Parser().parse(document);
  if (!parsed.document) {
    throw new Error(JSON.stringify(parsed.diagnostics.filter((d) => d.severity === 0)));
  }
  const messages = Object.values(JSON.parse(document).channels).flatMap((c) => Object.values(c.messages));
  const ajv = new Ajv({ allowUnionTypes: true });
  let valid = 0;
  for (const [type, list] of Object.entries(payloads)) {
    const validate = ajv.compile({ anyOf: messages.filter((m) => m.name === type).map((m) => m.payload) });
    for (const payload of list) {
      if (!validate(payload)) {
        throw new Error(`${type}: ${ajv.errorsText(validate.errors)}`);
      }
      valid++;
    }
  }
  console.log(`${valid} valid events`);
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
