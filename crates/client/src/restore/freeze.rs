//! Suspends applications during a restore, with the freeze and thaw hooks that this host has for their sources.

use strongroom_agent::daemon::Settings;
use strongroom_agent::hooks::RestoreHooks;
use strongroom_core::error::Code;
use strongroom_host::Home;

use crate::failure::{Attempt as _, Failure};
use crate::{Client, text};

/// The hooks of a restore. Dropping it thaws what it has frozen, the last first.
pub struct Freeze<'a> {
    client: &'a Client,
    hooks: Vec<RestoreHooks>,
    /// How many freeze hooks have been started.
    frozen: usize,
}

impl<'a> Freeze<'a> {
    /// Finds the hooks of some sources, and fails if none has any. Nothing runs yet.
    pub fn prepare(client: &'a Client, sources: &[&str]) -> Result<Self, Failure> {
        let mut hooks = Vec::new();
        if let Some(folder) = client.local_agent()? {
            let settings = settings(client, folder.path())?;
            for name in sources {
                let source = folder.named(name).attempt(|| "the agent's sources can't be read")?;
                hooks.extend(source.and_then(|it| RestoreHooks::new(settings.hooks_of(name), it.facts.id, it.name)));
            }
        }
        if hooks.is_empty() {
            let what = format!("--freeze was given, but this host has no freeze hook for {}", sources.join(" or "));
            return Err(Failure::new(Code::Usage, what).advise(
                "Run the restore on the source's agent host, and set `freeze` and `thaw` under [hooks.SOURCE] in the \
                 room's agent.toml or the agent's config.toml.",
            ));
        }
        Ok(Self { client, hooks, frozen: 0 })
    }

    /// Runs the freeze hooks.
    pub fn start(&mut self) -> Result<(), Failure> {
        for hooks in self.hooks.iter().skip(self.frozen) {
            self.frozen += 1;
            let notice = format!("Freezing {}. If this process is killed, run: {}", hooks.name(), thaw_line(hooks));
            self.client.observer.notice(&notice);
            hooks.freeze().map_err(|error| {
                Failure::because(
                    Code::HookFailed,
                    format!("nothing was restored: failed to freeze {}", hooks.name()),
                    error,
                )
            })?;
        }
        Ok(())
    }

    /// Runs the thaw hooks, and reports the last failure.
    pub fn finish(&mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        for hooks in self.hooks.iter().take(std::mem::take(&mut self.frozen)).rev() {
            if let Err(error) = hooks.thaw() {
                let failure = Failure::because(Code::HookFailed, format!("{} is still frozen", hooks.name()), error);
                result = Err(failure.advise(format!("Thaw it: {}", thaw_line(hooks))));
            }
        }
        result
    }
}

impl Drop for Freeze<'_> {
    fn drop(&mut self) {
        if let Err(failure) = self.finish() {
            self.client.warn(format!("{}. {}", failure.chain().join(": "), failure.next()));
        }
    }
}

fn thaw_line(hooks: &RestoreHooks) -> String {
    hooks.thaw_command().iter().map(|word| text::quoted(word)).collect::<Vec<_>>().join(" ")
}

/// The settings of the agent in a directory, which may be that of a room.
fn settings(client: &Client, agent: &std::path::Path) -> Result<Settings, Failure> {
    match client.up_room().filter(|room| room.agent() == agent) {
        Some(room) => Ok(room.job_context(&client.room_path()?, client)?.settings),
        None if client.has_room() && !client.is_cluster() => client.room()?.agent_settings(),
        None => {
            let stored = Home::open(agent).and_then(|home| home.settings());
            let stored: Option<Settings> = stored.attempt(|| "can't read the agent's settings")?;
            Ok(stored.unwrap_or_else(|| Settings::new(String::new(), Vec::new())))
        }
    }
}
