version: 1
name: pause-among-100
about: >
  One of a hundred processes pauses for just under failureTimeout, and later twenty do so together.
  Most members never probe them in that time, yet nobody may be declared dead.
cost: large
duration: 55s
nodes:
  count: 100
timeline:
  - {at: 15s, pause: n50, for: 9990ms}
  - {at: 35s, pause: "random:20", for: 9990ms}
expect:
  always:
    - {never: {who: all, as: dead}}
  finally:
    - {views: truth}
