//! Tests the dashboard in a real browser, through nginx with its default proxy settings.

use std::fs;

use phalanx_test_support::{isolated_command, require};

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, alive, request, wait_for_view};
use crate::support::webdriver::BrowserPage;
use crate::support::{ChildProcess, free_ports, wait_until};

const COOKIE_LOGIN: &str = "if ($cookie_session != yes) { return 401; }";
const PASSWORD_LOGIN: &str = "auth_basic cluster; auth_basic_user_file users;";

#[ignore = "slow; run by `.ci/run proxy`"]
#[test]
fn dashboard_follows_events_behind_password_login() {
    let fixture = BrokerFixture::new(2);
    let Some((proxy, page)) = Nginx::start(&fixture, PASSWORD_LOGIN).zip(BrowserPage::open())
    else {
        return;
    };
    let mut brokers = fixture.start_cluster(&fixture.certificates());
    page.navigate(&proxy.url("cluster/").replace("//", "//operator:example@"));
    page.wait_for("#verdict", "All 2 members are alive");
    page.run("document.getElementById('check-pairs').click()");
    page.wait_for("#check-result", "All 2 pairs passed");
    page.wait_for("#timeline", "1 joined");
    drop(brokers.pop());
    page.wait_for("#timeline", "1 was declared dead");
}

#[ignore = "slow; run by `.ci/run proxy`"]
#[test]
fn dashboard_distinguishes_token_from_proxy_login() {
    const TOKEN: &str = "8d6bff1b2c0e4a7f93";
    let fixture = BrokerFixture::new(1);
    let directives = format!("{COOKIE_LOGIN} proxy_set_header Host cluster.example.org;");
    let Some((proxy, page)) = Nginx::start(&fixture, &directives).zip(BrowserPage::open()) else {
        return;
    };
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.push(("MANAGEMENT_SERVER_TOKEN", TOKEN.to_owned()));
    let _broker = fixture.start_with_env(0, &variables);
    wait_until("the broker responds", TIMEOUT, || {
        request(fixture.admin_port(0), "GET", "/")
    });
    page.navigate(&proxy.url("login"));
    page.navigate(&proxy.url("cluster/"));
    page.wait_for("#verdict", "Token required");
    page.press(TOKEN);
    page.run("document.getElementById('unlock').requestSubmit()");
    page.wait_for("#attention", "No problems detected");

    page.run("document.cookie = 'session=expired; Path=/'");
    page.wait_for("#link", "a proxy requires a login");
}

#[ignore = "slow; run by `.ci/run proxy`"]
#[test]
fn dashboard_reports_expired_single_sign_on() {
    for response in ["302 /elsewhere", r#"401 '{"message": "Unauthorized"}'"#] {
        println!("the proxy responds with {response}");
        let fixture = BrokerFixture::new(1);
        let login = format!("if ($cookie_session != yes) {{ return {response}; }}");
        let Some((proxy, page)) = Nginx::start(&fixture, &login).zip(BrowserPage::open()) else {
            return;
        };
        let _brokers = fixture.start_cluster(&[BrokerSecurity::Plain]);
        page.navigate(&proxy.url("login"));
        page.navigate(&proxy.url("cluster/"));
        page.wait_for("#attention", "No problems detected");

        page.run("document.cookie = 'session=expired; Path=/'");
        page.wait_for("#link", "a proxy requires a login");
    }
}

#[ignore = "slow; run by `.ci/run proxy`"]
#[test]
fn foreign_origin_cannot_use_proxy_login() {
    let (fixture, elsewhere) = (BrokerFixture::new(1), BrokerFixture::new(1));
    let Some((proxy, page)) = Nginx::start(&fixture, COOKIE_LOGIN).zip(BrowserPage::open()) else {
        return;
    };
    let brokers = fixture.start_cluster(&[BrokerSecurity::Plain]);
    // Another port is another origin, but shares the host's cookies.
    let foreign = Nginx::start(&elsewhere, "").unwrap();
    page.navigate(&foreign.url("login"));
    let options = "{ method: 'POST', mode: 'no-cors', credentials: 'include' }";
    page.run(&format!(
        "fetch('{}', {options})",
        proxy.url("cluster/leave")
    ));
    brokers[0]
        .process
        .wait_for_stderr("cross-origin requests are not allowed");
    wait_for_view(&[&brokers[0]], &alive([0]));
}

struct Nginx {
    port: u16,
    _process: ChildProcess,
}

impl Nginx {
    /// Serves broker 0's management port at `/cluster/`, subject to `directives`. Reports a skip
    /// and returns `None` if nginx isn't installed.
    fn start(fixture: &BrokerFixture, directives: &str) -> Option<Self> {
        if !require("nginx") {
            return None;
        }
        let (directory, upstream) = (fixture.directory(), fixture.admin_url(0));
        let port = *free_ports(1).start();
        let temp_paths = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"]
            .map(|kind| format!("{kind}_temp_path temp;"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid;
            events {{}}
            http {{
                access_log off; {temp_paths}
                server {{
                    listen 127.0.0.1:{port};
                    location /login {{ add_header Set-Cookie session=yes; return 200 welcome; }}
                    location /cluster/ {{ {directives} proxy_pass {upstream}/; }}
                }}
            }}"
        );
        fs::write(directory.join("nginx.conf"), config).unwrap();
        fs::write(directory.join("users"), "operator:{PLAIN}example\n").unwrap();
        let mut nginx = isolated_command("nginx");
        nginx
            .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
            .arg(directory);
        let _process = ChildProcess::spawn("nginx", &mut nginx, directory);
        wait_until("nginx responds", TIMEOUT, || request(port, "GET", "/login"));
        Some(Self { port, _process })
    }

    fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}/{path}", self.port)
    }
}
