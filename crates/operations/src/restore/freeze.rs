//! Suspends applications during a restore, with the freeze and thaw hooks that this host has for their sources.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;
use crate::installation::agents::FreezeHooks;

/// The hooks of a restore. Dropping it thaws what it has frozen, the last first.
pub struct Freeze<'a> {
    client: &'a Client,
    hooks: Vec<Box<dyn FreezeHooks>>,
    /// How many freeze hooks have been started.
    frozen: usize,
}

impl<'a> Freeze<'a> {
    /// Finds the hooks of some sources, and fails if none has any. Nothing runs yet.
    pub fn prepare(client: &'a Client, sources: &[&str]) -> Result<Self, Failure> {
        let mut hooks = Vec::new();
        if let Some(folder) = client.local_agent()? {
            for name in sources {
                hooks.extend(client.installation().agent_files.freeze_hooks(client, &folder, name)?);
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
            let notice =
                format!("Freezing {}. If this process is killed, run: {}", hooks.name(), thaw_line(hooks.as_ref()));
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
                result = Err(failure.advise(format!("Thaw it: {}", thaw_line(hooks.as_ref()))));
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

fn thaw_line(hooks: &dyn FreezeHooks) -> String {
    hooks.thaw_command().iter().map(|word| text::quoted(word)).collect::<Vec<_>>().join(" ")
}
