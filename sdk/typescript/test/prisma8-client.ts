// A client of Prisma 8 whose contract is written in code, which needs none of Prisma's commands.
import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";
import postgres from "@prisma/orm-postgres/runtime";

const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, () => ({ models: {} }));

export const connect = (url: string) => postgres({ contract, url, verifyContractSignature: false });
