//! The sections that Zeebe's and Spring's settings fall into, and what each means to Phalanx.

/// Where an unknown name stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    /// TLS and authentication between Zeebe's gateway and its clients.
    ClientSecurity,
    /// Spring settings that import more configuration, which could include the TLS switch.
    Import,
    /// The rest of Camunda's and Spring's settings.
    Java,
    /// Settings where "security" refers to user logins and permissions.
    Login,
    /// Spring's settings for Zeebe's REST API and the actuator's login, which resemble ours.
    Lookalike,
    /// The sections that contain Phalanx's ordinary settings.
    Node,
    /// Zeebe's connections to other services, which have their own addresses and protections.
    OtherService,
    /// Names that people guess from the product's name, or that their scripts use.
    Phalanx,
    /// The sections that contain Phalanx's TLS settings.
    Security,
    /// Another program's settings.
    Unrelated,
    /// The rest of Zeebe's settings.
    Zeebe,
}

/// Normalized prefixes, of which the longest match applies.
const PREFIXES: &[(&str, Section)] = &[
    ("camunda", Section::Java),
    ("camundasecurityauthentication", Section::Login),
    ("camundasecurityauthorizations", Section::Login),
    ("camundasecuritycsrf", Section::Login),
    ("camundasecurityhttpheaders", Section::Login),
    ("camundasecurityidvalidationpattern", Section::Login),
    ("camundasecurityinitialization", Section::Login),
    ("camundasecuritymultitenancy", Section::Login),
    ("camundasecuritysaas", Section::Login),
    ("management", Section::Zeebe),
    ("managementsecurityenabled", Section::Lookalike),
    ("managementserver", Section::Node),
    ("managementserverssl", Section::Security),
    ("phalanx", Section::Phalanx),
    // These variables tell commands how to reach a management port.
    ("phalanxadmin", Section::Unrelated),
    ("serverssl", Section::Lookalike),
    ("spring", Section::Java),
    ("springapplicationjson", Section::Import),
    ("springconfigadditionallocation", Section::Import),
    ("springconfigimport", Section::Import),
    ("springconfiglocation", Section::Import),
    ("springconfigname", Section::Import),
    ("springsecurityoauth2", Section::Login),
    ("zeebe", Section::Zeebe),
    ("zeebebrokercluster", Section::Node),
    ("zeebebrokerexporters", Section::OtherService),
    ("zeebebrokergatewaynetwork", Section::OtherService),
    ("zeebebrokergatewaysecurity", Section::ClientSecurity),
    ("zeebebrokernetwork", Section::Node),
    ("zeebebrokernetworksecurity", Section::Security),
    ("zeebeclient", Section::OtherService),
    ("zeebegatewaycluster", Section::Node),
    ("zeebegatewayclustersecurity", Section::Security),
    ("zeebegatewaynetwork", Section::OtherService),
    ("zeebegatewaynetworksecurity", Section::Zeebe),
    ("zeebegatewaysecurity", Section::ClientSecurity),
];

impl Section {
    pub(super) fn of(normalized: &str) -> Self {
        let matches = PREFIXES.iter().filter(|it| normalized.starts_with(it.0));
        let longest = matches.max_by_key(|(prefix, _)| prefix.len());
        longest.map_or(Self::Unrelated, |(_, section)| *section)
    }

    /// Returns whether `normalized` is exactly the name of a [`Section::Node`].
    pub(super) fn is_node_root(normalized: &str) -> bool {
        PREFIXES.contains(&(normalized, Self::Node))
    }

    /// Returns whether Phalanx's own settings live here.
    pub(super) const fn is_ours(self) -> bool {
        matches!(self, Self::Node | Self::Security)
    }

    /// Returns whether the section configures a Zeebe node itself, as Phalanx's sections do.
    pub(super) const fn is_zeebe(self) -> bool {
        self.is_ours() || matches!(self, Self::ClientSecurity | Self::Zeebe)
    }
}
