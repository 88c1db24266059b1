//! Events about an instance: their texts, and the scripts that they run.

use crate::api::LogLevel;
use crate::context::Context;
use crate::formats::addr::Addr;
use crate::view::instance::{Instance, InstanceId};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;

impl Context {
    /// Emits an event whose text is the instance's description.
    pub fn emit(&mut self, level: LogLevel, name: &'static str, id: InstanceId) {
        self.emit_text(level, name, id, self.describe(id));
    }

    /// The same with a `detail` after the description.
    pub fn emit_detail(&mut self, level: LogLevel, name: &'static str, id: InstanceId, detail: &str) {
        self.emit_text(level, name, id, format!("{} {detail}", self.describe(id)));
    }

    /// Emits an event with a text of its own. A warning also runs the notification script of the instance's primary.
    pub fn emit_text(&mut self, level: LogLevel, name: &'static str, id: InstanceId, text: String) {
        if level == LogLevel::Warning
            && let Some(path) = self.options_of(id).notification_script.clone()
        {
            self.scripts.schedule(vec![path, name.to_string(), text.clone()], self.now);
        }
        self.out.emit(level, name, text);
    }

    /// Says that this sentinel refuses something that it was told.
    pub fn log_refusal(&mut self, reason: String) {
        self.out.log_refusal(self.now, reason);
    }

    /// `<type> <name> <ip> <port>`, and for a replica or a sentinel also ` @ <primary's name> <ip> <port>`.
    pub fn describe(&self, id: InstanceId) -> String {
        let instance = &self.view[id];
        let place = |of: &Instance| format!("{} {} {}", of.name, self.announced(&of.addr), of.addr.port);
        let own = format!("{} {}", instance.type_name(), place(instance));
        if instance.is_primary() { own } else { format!("{own} @ {}", place(&self.view[instance.owner])) }
    }

    /// Emits `+switch-master`, which clients wait for.
    pub fn emit_switch(&mut self, primary: InstanceId, from: &Addr, to: &Addr) {
        self.view.primary_mut(primary).switches += 1;
        let name = &self.view[primary].name;
        let text = format!("{name} {} {} {} {}", self.announced(from), from.port, self.announced(to), to.port);
        self.emit_text(LogLevel::Warning, "+switch-master", primary, text);
    }

    /// Runs the script that tells clients where the primary is now.
    pub fn call_reconfig_script(&mut self, primary: InstanceId, role: &str, from: &Addr, to: &Addr) {
        let Some(path) = self.options_of(primary).client_reconfig_script.clone() else { return };
        let argv = vec![
            path,
            self.view[primary].name.clone(),
            role.to_string(),
            "start".to_string(),
            self.announced(from),
            from.port.to_string(),
            self.announced(to),
            to.port.to_string(),
        ];
        self.scripts.schedule(argv, self.now);
    }
}
