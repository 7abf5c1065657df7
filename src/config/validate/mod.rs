//! Validation that involves more than one setting.

mod cluster;
mod management;
mod timing;
mod tls;

use std::path::Path;

use crate::admin::AdminConfig;
use crate::assemble;
use crate::consumer::Consumer;
use crate::diagnostic::Diagnostics;
use crate::schema::{SettingSpec, table};
use crate::settings::{ResolvedSettings, Setting};
use crate::value::mask::mask_tokens;
use phalanx_gossip::member::Role;
use phalanx_node::NodeConfig;
use phalanx_protocol::crypto::Token;
use phalanx_trust::Secret;

/// Builds the configuration for the node and, if enabled, its management port.
pub(crate) fn build_config(
    role: Role,
    consumer: Consumer,
    settings: &ResolvedSettings,
    diagnostics: &mut Diagnostics,
) -> (NodeConfig, Option<AdminConfig>) {
    let mut node = assemble::node(role, settings);
    let admin = assemble::admin(settings);
    let mut validator = ConfigValidator {
        consumer,
        settings,
        diagnostics,
    };
    validator.exclusive_settings();
    validator.cluster(&mut node);
    validator.timings(&node.membership);
    validator.tls(&mut node);
    if let Some(admin) = &admin {
        validator.management(&node, admin);
    }
    (node, admin)
}

struct ConfigValidator<'a> {
    consumer: Consumer,
    settings: &'a ResolvedSettings,
    diagnostics: &'a mut Diagnostics,
}

impl<'a> ConfigValidator<'a> {
    fn setting(&self, row: &SettingSpec) -> &'a Setting {
        self.settings.setting(row)
    }

    fn error(&mut self, setting: &Setting, text: impl Into<String>, remedy: &str) {
        self.diagnostics.error(
            setting.key,
            &setting.source,
            mask_tokens(&text.into()),
            remedy,
        );
    }

    fn warning(&mut self, setting: &Setting, text: impl Into<String>, remedy: &str) {
        self.diagnostics.warning(
            setting.key,
            &setting.source,
            mask_tokens(&text.into()),
            remedy,
        );
    }

    fn exclusive_settings(&mut self) {
        let has_tls = self.settings.get(&table::TLS_ENABLED);
        let is_used =
            |setting: &&Setting| setting.is_set() && (has_tls || !setting.key.needs_tls());
        for setting in self.settings.iter().filter(is_used) {
            for row in setting.key.spec.conflicts() {
                let other = self.setting(row);
                if other.is_set() {
                    let text = format!("conflicts with {}", other.name(&setting.source));
                    self.error(setting, text, "remove one of them");
                }
            }
        }
    }

    fn token(&mut self, setting: &Setting, token: &Secret) {
        if Path::new(token.expose().trim()).exists() {
            let remedy = "use tokenFile to read the token from a file";
            self.error(setting, "the token is an existing path", remedy);
        } else if let Err(cause) = Token::new(token.expose()) {
            let remedy = "generate one with `openssl rand -hex 32`";
            self.error(setting, cause.to_string(), remedy);
        }
    }
}
