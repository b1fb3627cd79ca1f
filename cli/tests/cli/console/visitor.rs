//! A user of the console without a browser: `curl` with cookies.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use strongroom_testkit::wait;
use tempfile::NamedTempFile;

use crate::harness::{Place, Ran};
use crate::up::Running;

pub(crate) struct Visitor {
    origin: String,
    cookies: NamedTempFile,
}

/// The response at the end of all redirects.
pub(crate) struct Page {
    pub(crate) status: u16,
    pub(crate) path: String,
    pub(crate) html: String,
}

impl Page {
    /// Asserts that it has these texts, in this order.
    #[track_caller]
    pub(crate) fn has(&self, texts: &[&str]) -> &Self {
        let rest = texts.iter().try_fold(self.html.as_str(), |rest, text| Some(rest.split_once(text)?.1));
        assert!(rest.is_some(), "{} lacks {texts:?}: {}", self.path, self.html);
        self
    }

    /// The value of its first input with a name.
    pub(crate) fn input(&self, name: &str) -> Option<String> {
        attribute(self.html.split("<input").find(|tag| attribute(tag, "name").is_some_and(|it| it == name))?, "value")
    }
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    let value = tag.split('>').next()?.split_once(&format!(" {name}=\""))?.1.split('"').next()?;
    Some(value.replace("&quot;", "\"").replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&"))
}

/// Starts a command that serves the console, and returns the address that it prints.
pub(crate) fn serve(place: &Place, arguments: &[&str]) -> (Running, String) {
    let mut process = place.command(arguments).stderr(Stdio::inherit()).spawn().unwrap();
    let url =
        BufReader::new(process.stdout.as_mut().unwrap()).lines().map(Result::unwrap).find(|it| it.starts_with("http"));
    (Running::of(process), url.unwrap())
}

impl Visitor {
    /// Opens the console's address or login link.
    pub(crate) fn at(url: &str) -> Self {
        let (origin, path) = url.split_at(url.find("/login").unwrap_or(url.len()));
        let visitor = Self { origin: origin.to_owned(), cookies: NamedTempFile::new().unwrap() };
        visitor.get(path);
        visitor
    }

    pub(crate) fn get(&self, path: &str) -> Page {
        self.send(false, path, &[])
    }

    fn send(&self, is_post: bool, path: &str, fields: &[String]) -> Page {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--location", "--insecure", "--noproxy", "*"]);
        curl.args((!is_post).then_some("--get"));
        curl.arg("--cookie").arg(self.cookies.path()).arg("--cookie-jar").arg(self.cookies.path());
        curl.args([
            "--header",
            &format!("Origin: {}", self.origin),
            "--write-out",
            "%{stderr}%{http_code} %{url_effective}",
        ]);
        curl.args(fields.iter().flat_map(|it| ["--data-urlencode", it])).arg(format!("{}{path}", self.origin));
        let ran = Ran::from(curl.output().unwrap()).done();
        let (status, url) = ran.err.split_once(' ').unwrap();
        Page { status: status.parse().unwrap(), path: url.replace(&self.origin, ""), html: ran.out }
    }

    /// Submits the form that has a button, with its inputs and these `NAME=VALUE`, and waits for the end of its job.
    #[track_caller]
    pub(crate) fn press(&self, page: &Page, button: &str, typed: &[&str]) -> Page {
        let label = format!(">{button}</button>");
        let form = page.has(&[&label]).html.split("<form").find(|it| it.contains(&label)).unwrap();
        let inputs = form.split("</form>").next().unwrap().split("<input").skip(1).filter_map(|tag| {
            let name = format!("{}=", attribute(tag, "name")?);
            (!typed.iter().any(|it| it.starts_with(&name))).then_some(name + &attribute(tag, "value")?)
        });
        let fields: Vec<String> = inputs.chain(typed.iter().map(|it| (*it).to_owned())).collect();
        let path = attribute(form, "action").unwrap_or_else(|| page.path.split('?').next().unwrap().to_owned());
        let mut page = self.send(attribute(form, "method").is_some(), &path, &fields);
        if page.html.contains("<progress") {
            wait::until("the end of the job", || {
                page = self.get(&page.path);
                !page.html.contains("<progress")
            });
        }
        page
    }
}
