//! Who the settings are loaded for.

use crate::schema::SettingSpec;

/// Who the settings are loaded for, which decides how strictly they are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// An application that embeds a node, and may supply its credentials afterwards.
    Application,
    /// `phalanx broker` or `phalanx gateway`.
    Daemon,
    /// A simulation that only borrows a real broker's failure detection settings.
    Detector,
    /// A simulation scenario, which may leave nodes unprotected but must not contain typos.
    Scenario,
}

impl Consumer {
    pub(crate) fn uses(self, spec: &SettingSpec) -> bool {
        self != Self::Detector || spec.affects_detection()
    }
}
