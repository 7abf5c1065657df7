//! The sections that an unknown name can stand in.

/// Where an unknown name stands, which decides how much harm it could do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    /// TLS and authentication between Zeebe's gateway and its clients.
    ClientSecurity,
    /// Zeebe's, Camunda's or Spring's settings for something that Phalanx doesn't do.
    Foreign,
    /// A section that holds protections among its other settings.
    Guarded,
    /// Spring settings that import more configuration, which could include the TLS switch.
    Import,
    /// Spring's settings for Zeebe's REST API and the actuator's login, which resemble ours.
    Lookalike,
    /// Anywhere else under a name that Phalanx goes by.
    Open,
    /// A section that holds nothing but protections.
    Security,
    /// Another program's settings.
    Unrelated,
}

/// Normalized prefixes, of which the longest match applies.
const PREFIXES: &[(&str, Section)] = &[
    ("camunda", Section::Foreign),
    ("camundacluster", Section::Open),
    ("camundasecurity", Section::Open),
    ("camundasecurityauthentication", Section::Foreign),
    ("camundasecurityauthorizations", Section::Foreign),
    ("camundasecurityclusteradmin", Section::Foreign),
    ("camundasecuritycsrf", Section::Foreign),
    ("camundasecurityhttpheaders", Section::Foreign),
    ("camundasecurityidvalidationpattern", Section::Foreign),
    ("camundasecurityinitialization", Section::Foreign),
    ("camundasecuritymultitenancy", Section::Foreign),
    ("camundasecuritysaas", Section::Foreign),
    ("camundasecuritysession", Section::Foreign),
    ("management", Section::Open),
    ("managementsecurityenabled", Section::Lookalike),
    ("managementserver", Section::Guarded),
    ("managementserverssl", Section::Security),
    ("phalanx", Section::Open),
    // These variables tell commands how to reach a management port.
    ("phalanxadmin", Section::Unrelated),
    ("serverssl", Section::Lookalike),
    ("spring", Section::Foreign),
    ("springapplicationjson", Section::Import),
    ("springconfigadditionallocation", Section::Import),
    ("springconfigimport", Section::Import),
    ("springconfiglocation", Section::Import),
    ("springconfigname", Section::Import),
    ("zeebe", Section::Open),
    ("zeebebrokercluster", Section::Guarded),
    ("zeebebrokerdatabackupazure", Section::Foreign),
    ("zeebebrokerdatabackups3", Section::Foreign),
    ("zeebebrokerexporters", Section::Foreign),
    ("zeebebrokergatewayfilters", Section::Foreign),
    ("zeebebrokergatewayinterceptors", Section::Foreign),
    ("zeebebrokergatewaynetwork", Section::Foreign),
    ("zeebebrokergatewaysecurity", Section::ClientSecurity),
    ("zeebebrokernetwork", Section::Guarded),
    ("zeebebrokernetworksecurity", Section::Security),
    ("zeebebrokersecurity", Section::Guarded),
    ("zeebeclient", Section::Foreign),
    ("zeebegatewaycluster", Section::Guarded),
    ("zeebegatewayclustersecurity", Section::Security),
    ("zeebegatewayfilters", Section::Foreign),
    ("zeebegatewayinterceptors", Section::Foreign),
    ("zeebegatewaynetworkhost", Section::Foreign),
    ("zeebegatewaynetworkmaxmessagesize", Section::Foreign),
    ("zeebegatewaynetworkport", Section::Foreign),
    ("zeebegatewaynetworksocket", Section::Foreign),
    ("zeebegatewaysecurity", Section::ClientSecurity),
];

/// What a guarded section is known to contain besides protections: Zeebe's and Spring's own
/// settings, and Phalanx's ordinary subsections. A name that is missing here fails safe.
const UNGUARDED: &[&str] = &[
    "accesslog",
    "addapplicationcontextheader",
    "basepath",
    "commandapi",
    "configmanager",
    "electiontimeout",
    "globallisteners",
    "gossip",
    "heartbeatinterval",
    "internalapi",
    "jetty",
    "longpolling",
    "maxappend",
    "membership",
    "messagecompression",
    "metadata",
    "monitoringapi",
    "nodeidprovider",
    "nodeversion",
    "partition",
    "raft",
    "receiveonlegacysubject",
    "region",
    "replicationfactor",
    "sendonlegacysubject",
    "servlet",
    "tomcat",
];

impl Section {
    pub(super) fn of(normalized: &str) -> Self {
        let matches = (PREFIXES.iter())
            .filter_map(|(prefix, section)| Some((normalized.strip_prefix(prefix)?, *section)));
        match matches.min_by_key(|(rest, _)| rest.len()) {
            Some((_, Self::Guarded | Self::Open)) if normalized.contains("peeridentity") => {
                Self::Guarded
            }
            Some((rest, Self::Guarded)) if UNGUARDED.iter().any(|it| rest.starts_with(it)) => {
                Self::Open
            }
            Some((_, section)) => section,
            None => Self::Unrelated,
        }
    }

    /// Returns whether Phalanx's own settings live here, or could be expected to.
    pub(super) const fn is_ours(self) -> bool {
        matches!(self, Self::Guarded | Self::Open | Self::Security)
    }
}
