// Drives the console in Chromium. The tests in cli/tests/cli/console.rs start it:
//   node browser.mjs CONSOLE_URL SCENARIO [ARGUMENT...]
// With STRONGROOM_SCREENSHOTS=DIR, it also saves pictures of the pages there.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const [address, scenario, ...parameters] = process.argv.slice(2);
const { origin } = new URL(address);
const run = (program, ...words) => execFileSync(program, words, { encoding: "utf8" }).trim();
const browser = await require("playwright-core").chromium.launch({
  executablePath: run("which", "chromium"),
  args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic"],
});
const violations = [];
const [WIDE, PHONE] = [{ width: 1280, height: 860 }, { width: 390, height: 800 }];
// The pages that need no earlier step, for a source `cmdb` with an incident in its class `ci`.
const PAGES = [
  ...["", "restores", "approvals", "drills", "failover", "audit", "audit?q=cmdb", "audit/1", "simulations", "reports", "missing"].map((it) => `/${it}`),
  ...["compliance", "capacity", "incident&source=cmdb"].map((it) => `/reports?kind=${it}`),
  "/sources/cmdb",
  ...["pause", "policy", "holds", "drill", "restore"].map((it) => `/sources/cmdb/manage/${it}`),
  ...["incident", "accept?snapshot=cmdb@latest", "usual?snapshot=cmdb@latest&class=ci", "diff", "deleted", "timeline"].map((it) => `/sources/cmdb/${it}`),
  ...["browse", "browse?class=ci", "records?q=host-29", "record?record=ci:1", "live", "live?class=ci&snapshot=cmdb@latest~1"].map((it) => `/sources/cmdb/${it}`),
];

async function open(url) {
  const page = await (await browser.newContext({ ignoreHTTPSErrors: true, viewport: WIDE, timezoneId: "Asia/Tokyo" })).newPage();
  page.on("pageerror", (error) => violations.push(String(error)));
  page.setDefaultTimeout(90_000);
  page.on("console", (it) => page.url().startsWith(origin) && it.text().includes("Content Security") && violations.push(it.text()));
  await page.goto(url);
  return page;
}

async function picture(page, name) {
  const directory = process.env.STRONGROOM_SCREENSHOTS;
  if (directory) await page.screenshot({ path: `${directory}/${name}.png`, fullPage: true });
}

// Runs axe-core in light, in dark and on a phone, where no column may be out of view.
async function inspect(page, name) {
  await page.waitForLoadState();
  await page.waitForFunction(() => !document.querySelector(".embedded > a"));
  for (const summary of await page.locator("details:has(table):not([open]) > summary").elementHandles()) await summary.evaluate((it) => it.click());
  await page.evaluate(require("axe-core").source);
  for (const [look, colorScheme, size] of [["phone", "light", PHONE], ["dark", "dark", WIDE], ["light", "light", WIDE]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    const found = await page.evaluate(async (isPhone) => {
      await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
      // Later rows repeat the markup of the first, and checking their contrast is slow.
      const scope = { exclude: ["tbody > tr:nth-child(n+9)"] };
      const serious = (await window.axe.run(scope, { iframes: false, preload: false })).violations.filter((it) => ["serious", "critical"].includes(it.impact));
      const clipped = [...document.querySelectorAll("html, .wide:has(> table)")].filter((it) => isPhone && it.scrollWidth > it.clientWidth + 1);
      return [...serious.map((it) => `${it.id}: ${it.nodes[0].html}`), ...clipped.map((it) => `too wide: ${it.innerText.slice(0, 60)}`)];
    }, size === PHONE);
    violations.push(...found.map((it) => `${name} (${look}): ${it}`));
    await picture(page, `${name.replace(/\W/g, "-")}.${look}`);
  }
}

// Reaches a link or a button with the tab key, and presses Enter.
async function type(page, control) {
  await control.waitFor();
  for (let presses = 0; !(await control.evaluate((it) => it === document.activeElement)); presses++) {
    assert.ok(presses < 40, `${control} is out of the keyboard's reach`);
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
}

const see = (page, text) => page.getByText(text).first().waitFor();
const follow = (page, name) => page.getByRole("link", { name }).first().click();
const press = (page, name) => page.getByRole("button", { name }).first().click();
const status = async (page, path) => (await page.goto(origin + path)).status();

async function post(page, path, form, from = origin) {
  return page.request.post(origin + path, { form, headers: { origin: from } });
}

async function planRestore(page, source, name) {
  await page.goto(`${origin}/sources/${source}`);
  await follow(page, "Find records");
  await page.getByRole("searchbox").fill(name);
  await page.keyboard.press("Enter");
  await page.getByRole("checkbox", { name: `Choose ${name}`, exact: true }).first().check();
  await press(page, "Restore chosen records");
  await see(page, "Nothing has been written yet");
}

// RFC 6238, for a secret in Base32.
function totp(secret, steps = 0) {
  const bits = [...secret].map((it) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".indexOf(it).toString(2).padStart(5, "0")).join("");
  const counter = Buffer.alloc(8);
  counter.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000) + steps));
  const mac = createHmac("sha1", Buffer.from(bits.match(/.{8}/g).map((it) => parseInt(it, 2)))).update(counter).digest();
  return String((mac.readUInt32BE(mac[19] & 15) & 0x7fffffff) % 1e6).padStart(6, "0");
}

async function logIn(page, user, password = `${user}-password`) {
  await page.goto(`${origin}/login`);
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await press(page, "Log in");
}

async function enterCode(page, code) {
  await page.getByLabel("Code from your authenticator").fill(code);
  await press(page, "Continue");
}

async function enrolled(user) {
  const page = await open(address);
  await logIn(page, user);
  const secret = await page.locator("#secret").innerText();
  await page.goto(`${origin}/drills`);
  assert.equal(page.url(), `${origin}/code`, "no page is shown before the one-time password");
  await enterCode(page, totp(secret));
  await see(page, `web-${user}`);
  return [page, secret];
}

const scenarios = {
  async pages(...paths) {
    const page = await open(address);
    for (const path of paths.length > 0 ? paths : PAGES) {
      assert.equal(await status(page, path), path === "/missing" ? 404 : 200, path);
      await inspect(page, path);
    }
  },

  // cli/tests/cli/first_host/console.rs runs this.
  async setUp(directory, url, webhook, database, accident) {
    const page = await open(address);
    const submit = async (fields, button, expected) => {
      for (const [label, value] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(value);
      await press(page, button);
      await see(page, expected);
    };
    await inspect(page, "set-up-key");
    await submit({ "Passphrase (optional)": "open sesame", "Repeat the passphrase": "typo" }, "Create the key", "passphrases differ");
    await submit({ "Passphrase (optional)": "open sesame", "Repeat the passphrase": "open sesame" }, "Create the key", "The key was created");
    await inspect(page, "set-up-steps");
    const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download the key")]);
    await download.saveAs(`${directory}/downloaded.key`);
    await submit({ Name: "cmdb", "URL with the backup user": url, "Its password": "wrong" }, "Test and add the database", "the connection test failed");
    await submit({ "Its password": "change-me" }, "Test and add the database", "The connection works");
    await submit({ "Name of the store": "nas", "Directory or bucket": `${directory}/nas` }, "Test and add the store", "passed its test");
    await submit({ "Webhook or mail server": webhook }, "Save and send a test", "A test message was sent");
    while (!(await page.getByText("2 of 2 copies").count())) await page.goto(`${origin}/setup`);
    await inspect(page, "set-up-done");
    await follow(page, "Go to the overview");
    await inspect(page, "advice");
    await page.locator("button[value=drill]").click();
    await page.locator("button[value=drill]").waitFor({ state: "detached" });
    assert.equal(await page.getByRole("link", { name: /Approvals|Simulations|Failover/ }).count(), 0);

    run("psql", database, "-c", accident);
    await follow(page, "cmdb");
    await press(page, "Back up now");
    await follow(page, "Open the incident");
    await follow(page, "Revert the unusual changes");
    await see(page, "A login that may write");
    await inspect(page, "write-login");
    await submit({ "Database user": "restore", Password: "change-me" }, "Continue to the plan", "Nothing has been written yet");
    await submit({}, /^Revert [\d,]+ records/, "written, read back and verified");
  },

  async unlock() {
    const page = await open(address);
    await page.goto(`${origin}/sources/cmdb/browse`);
    await see(page, "Unlock the key");
    await inspect(page, "unlock");
  },

  async selection(taken) {
    const page = await open(address);
    await page.goto(`${origin}/sources/cmdb/incident`);
    const inTokyo = new Date(Date.parse(taken) + 9 * 3_600_000).toISOString().slice(0, 19).replace("T", " ");
    for (const text of ["Times are in Asia/Tokyo", inTokyo, "this time; usually 1,"]) await see(page, text);
    await page.getByLabel("Servers: Site changed").uncheck();
    await page.getByLabel("Tick all on this page").check();
    await press(page, "Next");
    await see(page, "100 ticked on other pages");
    await page.getByLabel("Choose host-150", { exact: true }).check();
    await press(page, "Revert ticked records");
    await press(page, "Revert 101 records");
    await see(page, "101 records were written");
  },

  async progress() {
    const page = await open(address);
    const [slow, box] = [`${origin}/sources/cmdb/diff`, page.locator("#busy")];
    await page.goto(`${origin}/sources/cmdb`);
    assert.ok(await box.isHidden());
    // The navigation is held until the page has asked for progress. Cancelling it then leaves that page in place.
    const asked = page.waitForResponse(`${origin}/progress`);
    const cancelled = page.waitForEvent("requestfailed");
    await page.route(slow, (route) => asked.then(() => route.abort("aborted")));
    await page.getByRole("link", { name: "Compare snapshots" }).click({ noWaitAfter: true });
    await cancelled;
    let isWaiting = true;
    const keepBusy = async () => {
      while (isWaiting) await page.request.get(`${slow}?q=host`);
    };
    const shown = page.waitForFunction(() => document.querySelector("#busy:not([hidden])")?.textContent.includes("comparing the snapshots")).then(() => picture(page, "progress"));
    await Promise.all([keepBusy(), shown.finally(() => (isWaiting = false))]);
    await inspect(page, "progress");
    await page.keyboard.press("Escape");
    assert.ok(await box.isHidden());
  },

  // deploy/applications/test_netbox.py runs this and the next.
  async alert(link, records) {
    const page = await open(link);
    await page.goto(address);
    assert.equal(page.url(), link, "the login returns to the alert's link");
    for (const text of ["Interfaces: Description overwritten in 1,000", "sw0 · port0", "this time"]) await see(page, text);
    await page.getByRole("row", { name: /Description changed unusual 1,000 sync \d{4}-/ }).waitFor();
    await inspect(page, "incident");
    const steps = [page.getByRole("link", { name: "Revert the unusual changes" }), page.getByRole("button", { name: `Revert ${records} records` })];
    await steps[0].click();
    await see(page, "1 record has a conflict");
    await inspect(page, "revert-plan");
    await steps[1].click();
    await see(page, `${records} records were written`);
    await inspect(page, "reverted");

    await type(page, page.getByRole("link", { name: "Undo" }));
    await type(page, page.getByRole("button", { name: `Undo ${records} records` }));
    await see(page, `${records} records were written`);
    await page.goto(link);
    for (const control of steps) await type(page, control);
    await see(page, `${records} records were written`);
  },

  async timeline(changes) {
    const page = await open(address);
    await page.goto(`${origin}/sources/netbox/timeline`);
    const row = page.getByRole("row", { name: changes });
    await see(page, "Green: recoverable");
    await inspect(page, "timeline");
    await row.getByRole("link", { name: "Browse before it" }).click();
    await follow(page, /^Devices$/);
    await follow(page, /^sw1$/);
    await see(page, /^S1$/);
    await follow(page, "Timeline");
    await row.getByRole("link").first().click();
    await see(page, "Serial changed");
    await inspect(page, "transaction");
    await press(page, "Revert all that match");
    await press(page, /^Revert \d+ records/);
    await see(page, "written, read back and verified");
  },

  async netbox(database) {
    const name = "dmi01-akron-pdu01";
    const devices = () => run("psql", database, "-Atc", `SELECT count(*) FROM dcim_device WHERE name = '${name}'`);
    const page = await open(address);
    await picture(page, "overview");
    await planRestore(page, "live", name);
    assert.equal(devices(), "0");
    await press(page, /^Restore \d+ records/);
    await see(page, "written, read back and verified");
    assert.equal(devices(), "1");
    await picture(page, "restored");
    await follow(page, "Undo");
    await press(page, /^Undo \d+ records/);
    await see(page, "written, read back and verified");
    assert.equal(devices(), "0");

    await page.goto(`${origin}/sources/live/deleted`);
    await follow(page, name);
    await follow(page, "Also show what refers to it");
    await page.locator("svg.graph").getByText("DM-Akron").first().waitFor({ state: "attached" });
    await see(page, "Power outlets");
    await inspect(page, "record");
  },

  async text() {
    const script = "<script>document.title=1</script>";
    const page = await open(address);
    for (const path of ["records?q=script", "deleted", "diff", ...["record?record=ci:2", "browse?class=ci", "live?class=ci"].map((it) => `${it}&snapshot=cmdb@latest~1`)]) {
      assert.equal(await status(page, `/sources/cmdb/${path}`), 200);
      await see(page, script);
      assert.equal(await page.locator("script:not([src])").count(), 0);
    }
    for (const path of ["records?q=cmd&format=csv", "deleted?format=csv", "diff?format=csv", "browse?class=ci&snapshot=cmdb@latest~1&format=csv"]) {
      const csv = await (await page.request.get(`${origin}/sources/cmdb/${path}`)).text();
      assert.ok(csv.includes(`"'=cmd()"`) && !/(^|,)"?=/m.test(csv), csv);
    }
    const reports = ["compliance", "capacity", "incident&source=cmdb"].map((kind) => `/reports?kind=${kind}`);
    await page.setViewportSize({ width: 390, height: 800 });
    await page.emulateMedia({ colorScheme: "dark" });
    for (const path of ["/", "/sources/cmdb", "/restores", "/approvals", "/drills", "/audit", "/simulations", ...reports]) {
      assert.equal(await status(page, path), 200, path);
      assert.ok(await page.evaluate("document.documentElement.scrollWidth <= 390"), `${path} is wider than a phone`);
      await picture(page, `narrow${path.replace(/\W/g, "-")}`);
    }
    assert.match(await (await page.request.get(`${origin}/simulations/result?scenario=cluster`)).text(), /failure simulation/);

    await planRestore(page, "cmdb", "edge-1");
    const form = Object.fromEntries(await page.locator("form.confirm").evaluate((it) => [...new FormData(it)]));
    assert.equal((await post(page, "/sources/cmdb/restore", { ...form, csrf: "guess" })).status(), 403);
    assert.equal((await post(page, "/sources/cmdb/restore", form, "http://127.0.0.1:1")).status(), 403);
    await page.goto((await post(page, "/sources/cmdb/restore", { ...form, plan: "another" })).url());
    await see(page, "the records have changed since you saw the plan");
    await planRestore(page, "cmdb", "edge-1");

    const second = await open(address);
    await see(second, "this link has been used already");
    await second.goto(`${origin}/audit`);
    assert.equal(second.url(), `${origin}/login`);
  },

  async keyless() {
    const page = await open(address);
    for (const path of ["/", "/sources/cmdb", "/drills", "/audit", "/reports?kind=compliance", "/reports?kind=incident&source=cmdb"]) {
      assert.equal(await status(page, path), 200, path);
    }
    for (const path of ["records?q=edge", "deleted", "diff", "record?record=ci:1", "browse?class=ci", "live?class=ci"]) {
      await page.goto(`${origin}/sources/cmdb/${path}`);
      await see(page, "this console has no key");
      assert.equal(await page.getByText(/edge-1|kept/).count(), 0, path);
    }
  },

  async ldap(program, room) {
    const [[rita, secret], [sam], [vera]] = [await enrolled("rita"), await enrolled("sam"), await enrolled("vera")];
    run(program, "--room", room, "access", "set", "--approvals", "on");
    await planRestore(rita, "cmdb", "edge-1");
    const form = Object.fromEntries(await rita.locator("form.confirm").evaluate((it) => [...new FormData(it)]));
    const csrf = await vera.locator("[name=csrf]").first().inputValue();
    assert.equal((await post(vera, "/sources/cmdb/restore", { ...form, csrf })).status(), 403);
    for (const path of ["/sources/cmdb/records?q=edge", "/sources/cmdb/record?record=ci:1", "/audit"]) {
      assert.equal(await status(vera, path), 403, path);
    }
    assert.equal(await status(vera, "/sources/cmdb"), 200);

    await press(rita, "Request approval");
    await see(rita, "A second person must approve");
    await inspect(rita, "waiting");
    await sam.goto(origin + (await rita.getByRole("link", { name: /^request / }).getAttribute("href")));
    const own = await rita.context().newPage();
    await own.goto(sam.url());
    await own.getByLabel("Reason").fill("INC-7 <b>deleted</b> by mistake");
    await press(own, "Save the reason");
    await see(own, "INC-7");
    await sam.reload();
    for (const text of ["--record ci:4", "create ci:4 (edge-1)", "INC-7 <b>deleted</b>"]) await see(sam, text);
    await inspect(sam, "request");
    await press(sam, "Approve");
    await see(sam, "approved by web-sam");
    await press(rita, "Continue");
    await see(rita, "1 record was written");
    await vera.goto(rita.url());
    await press(vera, "Sign off");
    await see(vera, "signed off by web-vera");

    await press(rita, "Log out");
    await logIn(rita, "rita");
    await enterCode(rita, totp(secret, 100));
    await see(rita, "the one-time password was not accepted");
    await enterCode(rita, totp(secret, 1));
    await see(rita, "Sites and copies");

    // With approvals on, a first login needs two: for the operator, and for its certificate.
    const paul = await open(address);
    for (let step = 0; step < 2; step++) {
      await logIn(paul, "paul");
      const [, request] = (await paul.getByText("approve the request").innerText()).match(/the request (\w+)/);
      await sam.goto(`${origin}/approvals/${request}`);
      await press(sam, "Approve");
      await see(sam, "approved by web-sam");
    }
    await logIn(paul, "paul");
    await paul.locator("#secret").waitFor();
    await inspect(paul, "enrolment");

    const stranger = await open(address);
    await logIn(stranger, "nora");
    await see(stranger, "none of the groups of nora has a role");
    for (let attempt = 0; attempt < 5; attempt++) {
      await logIn(stranger, "sam", "wrong");
      await see(stranger, "the user name or the password is wrong");
    }
    await logIn(stranger, "sam");
    await see(stranger, "too many logins have failed");
    await inspect(stranger, "login");
  },

  async oidc(issuer) {
    const { default: Provider } = await import(require.resolve("oidc-provider"));
    const provider = new Provider(issuer, {
      clients: [{ client_id: "console", client_secret: "secret", redirect_uris: [`${origin}/login/callback`] }],
      claims: { profile: ["preferred_username"], email: ["email"], groups: ["groups"] },
      pkce: { required: () => true },
      findAccount: (_, id) => ({
        accountId: id,
        claims: () => ({ sub: id, preferred_username: id, groups: id === "olga" ? ["audit"] : ["others"] }),
      }),
    });
    await once(provider.listen(Number(new URL(issuer).port), "127.0.0.1"), "listening");
    for (const [user, expected] of [["olga", "web-olga"], ["otto", "none of the groups of otto has a role"]]) {
      const page = await open(address);
      await follow(page, "Log in with single sign-on");
      await page.locator("[name=login]").fill(user);
      await page.locator("[name=password]").fill("any");
      await press(page, "Sign-in");
      await press(page, "Continue");
      await see(page, expected);
    }
    await see(await open(`${origin}/login/callback?code=stolen&state=guess`), "the login was not started in this browser");
  },
};

try {
  await scenarios[scenario](...parameters);
  assert.deepEqual(violations, []);
} catch (error) {
  console.error(error, violations);
  for (const page of browser.contexts().flatMap((it) => it.pages())) console.error(page.url(), await page.innerText("body"));
  process.exitCode = 1;
}
await browser.close();
process.exit();
